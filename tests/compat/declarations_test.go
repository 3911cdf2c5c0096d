package compat

import (
	"fmt"
	"go/constant"
	"go/format"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// declarations writes the API of a module as the Go source of a single package. The name broker/acl.User becomes
// Broker_acl_User. A type that users can reach but not name, such as an internal one, gets an unexported name.
//
// Between packages apidiff identifies a type by its import path. It would report a type that has moved behind an alias,
// and miss later changes of its fields. Within one package it follows the alias.
type declarations struct {
	module  *module
	text    strings.Builder
	imports map[string]string // import paths by name
	seen    map[types.Object]bool
	queue   []types.Object // seen, but not yet written
}

const declarationsHeader = `// The API of all importable packages. Broker_acl_User stands for broker/acl.User.
// Users can reach the types with unexported names, but cannot name them.
package api
`

// packageMark is the name of a constant that stands for its package, which may have no other names.
const packageMark = "PACKAGE"

// apiOf returns the declarations of a module.
func apiOf(m *module) (string, error) {
	d := &declarations{module: m, imports: map[string]string{}, seen: map[types.Object]bool{}}
	for _, p := range m.public() {
		d.printf("\nconst %s = %q\n\n", flatName(p, packageMark, true), p.Name())
		for _, object := range exported(p) {
			d.refer(object)
		}
		for len(d.queue) > 0 {
			next := d.queue[0]
			d.queue = d.queue[1:]
			d.declare(next)
		}
	}
	head := declarationsHeader
	for _, name := range slices.Sorted(maps.Keys(d.imports)) {
		head += fmt.Sprintf("import %s %q\n", name, d.imports[name])
	}
	text, err := format.Source([]byte(head + d.text.String()))
	return string(text), err
}

func flatName(p *types.Package, name string, public bool) string {
	prefix := strings.NewReplacer("/", "_", "-", "_", ".", "_").Replace(shortPath(p))
	if public {
		prefix = strings.ToUpper(prefix[:1]) + prefix[1:]
	}
	return prefix + "_" + name
}

var flatNames = regexp.MustCompile(`\b[A-Za-z][a-z0-9]*(_[a-z0-9]+)*_[A-Za-z]\w*`)

// originalNames reverses flatName in a message.
func originalNames(message string) string {
	return flatNames.ReplaceAllStringFunc(message, func(flat string) string {
		last := strings.LastIndex(flat, "_")
		return strings.ToLower(strings.ReplaceAll(flat[:last], "_", "/")) + "." + flat[last+1:]
	})
}

func (d *declarations) printf(format string, args ...any) {
	fmt.Fprintf(&d.text, format, args...)
}

// refer returns the flat name of an object of the module, and makes sure that it is declared.
func (d *declarations) refer(object types.Object) string {
	public := object.Exported() && importable(object.Pkg())
	if !d.seen[object] {
		d.seen[object] = true
		d.queue = append(d.queue, object)
	}
	return flatName(object.Pkg(), object.Name(), public)
}

var markedName = regexp.MustCompile(`«([^»]+)»\.(\w+)`)

// typeText returns the source of a type.
func (d *declarations) typeText(t types.Type) string {
	return markedName.ReplaceAllStringFunc(types.TypeString(t, d.qualify), func(marked string) string {
		parts := markedName.FindStringSubmatch(marked)
		return d.refer(d.module.packages[parts[1]].Scope().Lookup(parts[2]))
	})
}

// qualify marks a package of the module for typeText, and imports any other.
func (d *declarations) qualify(p *types.Package) string {
	if d.module.packages[p.Path()] != nil {
		return "«" + p.Path() + "»"
	}
	name := p.Name()
	for d.imports[name] != "" && d.imports[name] != p.Path() {
		name += "2"
	}
	d.imports[name] = p.Path()
	return name
}

func (d *declarations) signature(t types.Type) string {
	return strings.TrimPrefix(d.typeText(t), "func")
}

func (d *declarations) declare(object types.Object) {
	name := d.refer(object)
	switch object := object.(type) {
	case *types.Const:
		d.declareConstant(name, object)
	case *types.Var:
		d.printf("var %s %s\n", name, d.typeText(object.Type()))
	case *types.Func:
		body := ""
		if object.Signature().TypeParams().Len() > 0 {
			body = " {}" // the type checker demands one, but does not look at it
		}
		d.printf("func %s%s%s\n", name, d.signature(object.Type()), body)
	case *types.TypeName:
		switch t := object.Type().(type) {
		case *types.Alias:
			d.printf("type %s%s = %s\n", name, d.typeParameters(t.TypeParams()), d.typeText(t.Rhs()))
		case *types.Named:
			d.declareType(name, t)
		}
	}
}

func (d *declarations) declareConstant(name string, c *types.Const) {
	value := c.Val().ExactString()
	if c.Val().Kind() == constant.Float {
		value = "1.0 * " + value // which may be a fraction of integers
	}
	basic, _ := c.Type().(*types.Basic)
	switch {
	case basic == nil || basic.Info()&types.IsUntyped == 0:
		name += " " + d.typeText(c.Type())
	case basic.Kind() == types.UntypedRune:
		value = `'\x00' + ` + value
	}
	d.printf("const %s = %s\n", name, value)
}

func (d *declarations) typeParameters(list *types.TypeParamList) string {
	var all []string
	for p := range list.TypeParams() {
		all = append(all, p.Obj().Name()+" "+d.typeText(p.Constraint()))
	}
	return bracketed(all)
}

func bracketed(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return "[" + strings.Join(list, ", ") + "]"
}

// declareType writes a defined type with its exported methods, promoted ones included.
func (d *declarations) declareType(name string, t *types.Named) {
	// The methods of an instance use the type's own names for its parameters.
	var instance types.Type = t
	var parameters []types.Type
	var names []string
	for p := range t.TypeParams().TypeParams() {
		parameters = append(parameters, p)
		names = append(names, p.Obj().Name())
	}
	if len(parameters) > 0 {
		instance, _ = types.Instantiate(nil, t, parameters, false) // only validation can fail
	}
	head := name + d.typeParameters(t.TypeParams())
	switch underlying := t.Underlying().(type) {
	case *types.Interface:
		d.declareInterface(head, underlying)
		return
	case *types.Struct:
		d.declareStruct(head, name+bracketed(names), t)
	default:
		d.printf("type %s %s\n", head, d.typeText(underlying))
	}
	ofValue := types.NewMethodSet(instance)
	for method := range types.NewMethodSet(types.NewPointer(instance)).Methods() {
		if !method.Obj().Exported() {
			continue
		}
		receiver := name + bracketed(names)
		if ofValue.Lookup(nil, method.Obj().Name()) == nil {
			receiver = "*" + receiver
		}
		d.printf("func (%s) %s%s\n", receiver, method.Obj().Name(), d.signature(method.Type()))
	}
}

func (d *declarations) declareInterface(head string, t *types.Interface) {
	if !t.IsMethodSet() {
		d.printf("type %s %s\n", head, d.typeText(t))
		return
	}
	d.printf("type %s interface {\n", head)
	sealed := false
	for method := range t.Methods() {
		if method.Exported() {
			d.printf("%s%s\n", method.Name(), d.signature(method.Type()))
		} else {
			sealed = true
		}
	}
	if sealed {
		d.printf("unexported()\n")
	}
	d.printf("}\n")
}

// declareStruct writes the exported fields of a struct. The name of an embedded field would change with the flat name
// of its type. It therefore becomes a plain field, and the promoted fields stand in an embedded struct of their own.
func (d *declarations) declareStruct(head, receiver string, t *types.Named) {
	var own, promoted string
	for _, name := range fieldNames(t, map[types.Type]bool{}) {
		object, path, _ := types.LookupFieldOrMethod(t, true, nil, name)
		field, selectable := object.(*types.Var)
		if !selectable {
			continue
		}
		line := name + " " + d.typeText(field.Type()) + "\n"
		if len(path) == 1 {
			own += line
		} else {
			promoted += line
		}
	}
	if promoted != "" {
		d.printf("type promoted%s struct {\n%s}\n", head, promoted)
		own += "promoted" + receiver + "\n"
	}
	if !types.Comparable(t) {
		own += "_ [0]func() // not comparable\n"
	}
	d.printf("type %s struct {\n%s}\n", head, own)
}

// fieldNames returns the exported names of the fields of a struct, and of the structs that it embeds.
func fieldNames(t types.Type, seen map[types.Type]bool) (names []string) {
	s, ok := pointedTo(t).Underlying().(*types.Struct)
	if !ok || seen[s] {
		return nil
	}
	seen[s] = true
	for field := range s.Fields() {
		if field.Exported() {
			names = append(names, field.Name())
		}
		if field.Embedded() {
			names = append(names, fieldNames(field.Type(), seen)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// pointedTo returns the element of a pointer type, and any other type itself.
func pointedTo(t types.Type) types.Type {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		return pointer.Elem()
	}
	return t
}
