package compat

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/types"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// kind is the type of a JSON value.
type kind string

const (
	array   kind = "array"
	boolean kind = "boolean"
	integer kind = "integer"
	null    kind = "null"
	number  kind = "number" // may have a fraction
	object  kind = "object"
	text    kind = "string"
	unknown kind = "unknown" // an interface, a recursive type, or a type with its own encoding
)

// shape describes the JSON values of a Go type, or a single value.
type shape struct {
	kind     kind
	nullable bool
	optional bool              // a field that can be absent
	fields   map[string]*shape // of an object with fixed names
	order    []string          // of the fields, in a struct or at the top of a sample
	element  *shape            // of an array, or of an object with any names
}

// describe adds a fact for each field and element below a path.
func (s *shape) describe(to facts, path string) {
	for name, field := range s.fields {
		field.describeValue(to, path+"."+name)
	}
	switch {
	case s.element != nil && s.kind == array:
		s.element.describeValue(to, path+"[]")
	case s.element != nil:
		s.element.describeValue(to, path+".*")
	}
}

func (s *shape) describeValue(to facts, path string) {
	to.add(path, string(s.kind))
	if s.nullable {
		to.add(path, string(null))
	}
	if s.optional {
		to.add(path, "absent")
	}
	s.describe(to, path)
}

// shapeOfType follows the rules of encoding/json. Parents are the types that contain t.
func shapeOfType(t types.Type, parents ...types.Type) *shape {
	if slices.ContainsFunc(parents, func(p types.Type) bool { return types.Identical(p, t) }) {
		return &shape{kind: unknown}
	}
	parents = append(slices.Clip(parents), t)
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		s := shapeOfType(pointer.Elem(), parents...)
		s.nullable = true
		return s
	}
	switch {
	case hasMethod(t, "MarshalText"): // time.Time has both methods
		return &shape{kind: text}
	case hasMethod(t, "MarshalJSON"):
		return &shape{kind: unknown}
	}
	switch t := t.Underlying().(type) {
	case *types.Basic:
		return &shape{kind: basicKind(t)}
	case *types.Array:
		return &shape{kind: array, element: shapeOfType(t.Elem(), parents...)}
	case *types.Slice:
		if types.Identical(t.Elem().Underlying(), types.Typ[types.Byte]) {
			return &shape{kind: text, nullable: true}
		}
		return &shape{kind: array, nullable: true, element: shapeOfType(t.Elem(), parents...)}
	case *types.Map:
		return &shape{kind: object, nullable: true, element: shapeOfType(t.Elem(), parents...)}
	case *types.Struct:
		return shapeOfStruct(t, parents)
	}
	return &shape{kind: unknown}
}

func hasMethod(t types.Type, name string) bool {
	found, _, _ := types.LookupFieldOrMethod(t, true, nil, name)
	_, is := found.(*types.Func)
	return is
}

func basicKind(t *types.Basic) kind {
	switch info := t.Info(); {
	case info&types.IsBoolean != 0:
		return boolean
	case info&types.IsInteger != 0:
		return integer
	case info&types.IsFloat != 0:
		return number
	case info&types.IsString != 0:
		return text
	}
	return unknown
}

// structField is a field of a struct, or of a struct that it embeds at some depth.
type structField struct {
	*types.Var
	name    string // in JSON
	tagged  bool
	options []string
	depth   int
}

// structFields returns the fields that encoding/json considers.
func structFields(s *types.Struct, parents ...*types.Struct) (all []structField) {
	for i := range s.NumFields() {
		tag, tagged := reflect.StructTag(s.Tag(i)).Lookup("json")
		parts := strings.Split(tag, ",")
		f := structField{Var: s.Field(i), name: parts[0], tagged: tagged, options: parts[1:], depth: len(parents)}
		embedded, _ := pointedTo(f.Type()).Underlying().(*types.Struct)
		switch {
		case tag == "-":
		case f.Embedded() && embedded != nil && f.name == "":
			if !slices.Contains(parents, embedded) {
				all = append(all, structFields(embedded, append(slices.Clip(parents), s)...)...)
			}
		case f.Exported():
			if f.name == "" {
				f.name = f.Name()
			}
			all = append(all, f)
		}
	}
	return all
}

// hides reports whether a field keeps another one out of the JSON. Two fields can hide each other.
func (f structField) hides(other structField) bool {
	if f.Var == other.Var || f.name != other.name {
		return false
	}
	return f.depth < other.depth || f.depth == other.depth && (f.tagged || !other.tagged)
}

func shapeOfStruct(t *types.Struct, parents []types.Type) *shape {
	s := &shape{kind: object, fields: map[string]*shape{}}
	all := structFields(t)
	for _, f := range all {
		if slices.ContainsFunc(all, func(other structField) bool { return other.hides(f) }) {
			continue
		}
		field := shapeOfType(f.Type(), parents...)
		_, isStruct := f.Type().Underlying().(*types.Struct)
		if slices.Contains(f.options, "omitzero") || slices.Contains(f.options, "omitempty") && !isStruct {
			field.optional = true
			field.nullable = false
		}
		if slices.Contains(f.options, "string") && slices.Contains([]kind{boolean, integer, number}, field.kind) {
			field.kind = text
		}
		s.fields[f.name] = field
		s.order = append(s.order, f.name)
	}
	return s
}

// shapeOfSample describes a JSON object that a program has printed.
func shapeOfSample(line string) (*shape, error) {
	var fields map[string]any
	d := json.NewDecoder(strings.NewReader(line))
	d.UseNumber()
	if err := d.Decode(&fields); err != nil {
		return nil, err
	}
	s := shapeOfValue(fields)
	d = json.NewDecoder(strings.NewReader(line))
	_, _ = d.Token() // the brace; the text is valid
	for d.More() {
		name, _ := d.Token()
		s.order = append(s.order, fmt.Sprint(name))
		_ = d.Decode(new(json.RawMessage))
	}
	return s, nil
}

// shapeOfValue describes a decoded value. The first element stands for all of an array.
func shapeOfValue(value any) *shape {
	switch value := value.(type) {
	case bool:
		return &shape{kind: boolean}
	case string:
		return &shape{kind: text}
	case json.Number:
		if strings.ContainsAny(string(value), ".eE") {
			return &shape{kind: number}
		}
		return &shape{kind: integer}
	case []any:
		if len(value) == 0 {
			return &shape{kind: array}
		}
		return &shape{kind: array, element: shapeOfValue(value[0])}
	case map[string]any:
		s := &shape{kind: object, fields: map[string]*shape{}}
		for name, field := range value {
			s.fields[name] = shapeOfValue(field)
		}
		return s
	}
	return &shape{kind: null}
}

// allows reports whether a type can be encoded as a value.
func (s *shape) allows(value *shape) bool {
	switch {
	case s.kind == unknown:
		return true
	case value.kind == null:
		return s.nullable
	case s.kind != value.kind:
		return s.kind == number && value.kind == integer
	case value.element != nil:
		return s.element.allows(value.element)
	}
	for name, field := range s.fields {
		if !field.optional && value.fields[name] == nil {
			return false
		}
	}
	for name, field := range value.fields {
		expected := s.element
		if expected == nil {
			expected = s.fields[name]
		}
		if expected == nil || !expected.allows(field) {
			return false
		}
	}
	return true
}

// catalog has the shapes of all structs of the tool, whatever their names and packages are.
type catalog []*shape

func catalogOf(m *module) (c catalog) {
	for expression, value := range m.toolExpressions() {
		if _, ok := expression.(*ast.StructType); ok {
			c = append(c, shapeOfType(value.Type))
		}
	}
	return c
}

// describe adds the facts of a printed JSON object. A sample lacks the fields that are omitted when empty. The facts
// therefore come from the structs that can be encoded as the sample, and from the sample itself if there is none.
func (c catalog) describe(to facts, subject string, sample *shape) {
	omitted := func(name string) bool { return sample.fields[name] == nil }
	found := false
	for _, s := range c {
		printed := slices.DeleteFunc(slices.Clone(s.order), omitted)
		if slices.Equal(printed, sample.order) && s.allows(sample) {
			found = true
			s.describe(to, subject+" ")
		}
	}
	if !found {
		sample.describe(to, subject+" ")
	}
}

// taggedStructs returns the JSON fields of the exported structs that have JSON tags.
func taggedStructs(m *module) facts {
	tagged := func(f structField) bool { return f.tagged }
	all := facts{}
	for _, p := range m.public() {
		for _, name := range exported(p) {
			_, isType := name.(*types.TypeName)
			s, isStruct := name.Type().Underlying().(*types.Struct)
			if isType && isStruct && slices.ContainsFunc(structFields(s), tagged) {
				shapeOfType(name.Type()).describe(all, shortPath(p)+"."+name.Name()+" ")
			}
		}
	}
	return all
}

func TestJSONOfExportedStructsIsKept(t *testing.T) {
	t.Parallel()
	guard(t, "structs.txt", taggedStructs(source(t)).String(), compareFacts)
}

func TestStructsAreDescribedAsTheyAreEncoded(t *testing.T) {
	m := sampleModule(t, `log:
		type level int
		func (level) MarshalText() ([]byte, error) { return nil, nil }
		type left struct{ Name int; Both bool; Rate float64 }
		type right struct{ Both bool }
		type Untagged struct{ Size int }
		type Record struct {
			left
			*right
			Name    string
			Level   level
			Body    []byte           "json:\"body,omitempty\""
			Offset  int64            "json:\"offset,string\""
			Sizes   map[string][]int "json:\"sizes\""
			Next    *Record          "json:\"next\""
			Skipped int              "json:\"-\""
			private int
		}`)
	const want = `log.Record .Level: string
log.Record .Name: string
log.Record .Rate: number
log.Record .body: absent | string
log.Record .next: null | unknown
log.Record .offset: string
log.Record .sizes: null | object
log.Record .sizes.*: array | null
log.Record .sizes.*[]: integer
`
	if got := taggedStructs(m).String(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestSampleRevealsOmittedFields(t *testing.T) {
	m := sampleModule(t, `tool:
		type pull struct{ Next int; Hint string "json:\",omitempty\"" }
		type other struct{ Next string; Why string "json:\",omitempty\"" }
		type larger struct{ Next, Last int; More bool "json:\",omitempty\"" }`)
	m.tool = []string{modulePath + "/tool"}
	for line, want := range map[string]string{
		`{"Next":1}`:               "get .Hint: absent | string\nget .Next: integer\n",
		`{"Last":1,"Next":1}`:      "get .Last: integer\nget .Next: integer\n",
		`{"Next":1,"rates":[0.5]}`: "get .Next: integer\nget .rates: array\nget .rates[]: number\n",
	} {
		sample, err := shapeOfSample(line)
		storetest.Must(t, err)
		got := facts{}
		catalogOf(m).describe(got, "get", sample)
		if got.String() != want {
			t.Errorf("%s: got\n%swant\n%s", line, got, want)
		}
	}
}
