package remoting

import "slices"

// Encoding is the encoding of a header.
type Encoding byte

const (
	JSON   Encoding = 0
	Binary Encoding = 1
)

// Language is the programming language of a peer.
type Language byte

// The languages in the order of RocketMQ's LanguageCode.
const (
	Java Language = iota
	Cpp
	DotNet
	Python
	Delphi
	Erlang
	Ruby
	Other
	HTTP
	Go
	PHP
	OMS
	Rust
	NodeJS
)

var languages = [...]string{"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP", "OMS", "RUST", "NODE_JS"}

// String returns RocketMQ's name of the language.
func (l Language) String() string {
	if int(l) < len(languages) {
		return languages[l]
	}
	return languages[Other]
}

func parseLanguage(name []byte) Language {
	for i, l := range languages {
		if l == string(name) {
			return Language(i)
		}
	}
	return Other
}

// Version is the protocol version that this package sends: that of RocketMQ 5.3.3. Clients use it to decide which
// features a broker has.
const Version = 479

// Command is a request or an answer.
type Command struct {
	Code     int32
	Language Language
	Version  int32
	Opaque   int32 // matches an answer to its request on the same connection
	Flag     int32
	Remark   string
	Fields   Fields
	Body     []byte
	Encoding Encoding
}

const (
	flagAnswer = 1
	flagOneWay = 2
)

// IsAnswer reports whether the command is an answer.
func (c *Command) IsAnswer() bool { return c.Flag&flagAnswer != 0 }

// IsOneWay reports whether the command is a request without an answer.
func (c *Command) IsOneWay() bool { return c.Flag&flagOneWay != 0 }

// Field is a named value of a header.
type Field struct{ Name, Value string }

// Fields are the named values of a header. Lookups are linear: a header has about a dozen.
type Fields []Field

// Get returns the value of a field.
func (f Fields) Get(name string) (value string, ok bool) {
	for i := range f {
		if f[i].Name == name {
			return f[i].Value, true
		}
	}
	return "", false
}

// Set appends a field. The caller must not set a name twice.
func (f *Fields) Set(name, value string) { *f = append(*f, Field{name, value}) }

// put sets a field, or replaces its value.
func (f *Fields) put(name, value string) {
	for i := range *f {
		if (*f)[i].Name == name {
			(*f)[i].Value = value
			return
		}
	}
	f.Set(name, value)
}

// receive sets a field that was received. If a name occurs twice, the last value counts, as in RocketMQ.
//
// The spare capacity of f has the fields of the previous header. A client repeats most names and values at the same
// places, so receive uses those strings again instead of allocating new ones.
func (f *Fields) receive(name, value []byte) {
	for i := range *f {
		if old := &(*f)[i]; len(old.Name) == len(name) && sameStart(old.Name, name) && old.Name == string(name) {
			old.Value = string(value)
			return
		}
	}
	*f = slices.Grow(*f, 1)[:len(*f)+1]
	field := &(*f)[len(*f)-1]
	if field.Name != string(name) {
		field.Name = string(name)
	}
	if field.Value != string(value) {
		field.Value = string(value)
	}
}

// sameStart compares the first bytes of two texts of equal length. It spares most comparisons a function call.
func sameStart(a string, b []byte) bool { return len(b) == 0 || a[0] == b[0] }
