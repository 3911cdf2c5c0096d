package fastjson

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
)

// Writer writes JSON like fastjson: integer keys have no quotes, unless Quoted is set. The zero value is ready to use.
type Writer struct {
	B      []byte
	Quoted bool // integer keys have quotes, as standard JSON wants them
}

// Object writes an object. write writes its members.
func (w *Writer) Object(write func()) {
	w.B = append(w.B, '{')
	write()
	w.B = append(w.B, '}')
}

// Array writes an array. write calls Item before each value.
func (w *Writer) Array(write func()) {
	w.B = append(w.B, '[')
	write()
	w.B = append(w.B, ']')
}

// Item writes a comma, except before the first value or member.
func (w *Writer) Item() {
	if last := w.B[len(w.B)-1]; last != '{' && last != '[' {
		w.B = append(w.B, ',')
	}
}

// Name begins a member.
func (w *Writer) Name(name string) {
	w.Item()
	w.String(name)
	w.B = append(w.B, ':')
}

// Key begins a member with an integer key.
func (w *Writer) Key(key int64) {
	w.Item()
	if w.Quoted {
		w.B = append(w.B, '"')
	}
	w.Integer(key)
	if w.Quoted {
		w.B = append(w.B, '"')
	}
	w.B = append(w.B, ':')
}

// String writes a string.
func (w *Writer) String(s string) {
	if plain(s) { // as almost all are
		w.B = append(append(append(w.B, '"'), s...), '"')
		return
	}
	quoted, _ := json.Marshal(s) // a string can always be written
	w.B = append(w.B, quoted...)
}

// plain reports whether a string needs no escapes.
func plain(s string) bool {
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			return false
		}
	}
	return true
}

// Integer writes an integer, and Bool a boolean.
func (w *Writer) Integer(n int64) { w.B = strconv.AppendInt(w.B, n, 10) }
func (w *Writer) Bool(v bool)     { w.B = strconv.AppendBool(w.B, v) }

// Members writes the members of an encoded object, which may be empty.
func (w *Writer) Members(object []byte) {
	first, last := slices.Index(object, '{'), len(object)-1
	for last > first && object[last] != '}' {
		last--
	}
	if first < 0 || len(slices.DeleteFunc(slices.Clone(object[first+1:last]), func(c byte) bool { return c <= ' ' })) == 0 {
		return
	}
	w.Item()
	w.B = append(w.B, object[first+1:last]...)
}

// Sorted calls each with the entries of a map, sorted by key: equal maps have equal texts.
func Sorted[K cmp.Ordered, V any](m map[K]V, each func(K, V)) {
	keys := slices.AppendSeq(make([]K, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	for _, key := range keys {
		each(key, m[key])
	}
}
