package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// Property is a line of a file with Java properties.
type Property struct {
	Key, Value string

	inJava   string // the value as Java reads it, if that differs
	isHidden bool   // Java does not find the key
}

// Properties have different keys.
type Properties []Property

// maxText limits the bytes of properties. All settings of RocketMQ need 20 KiB.
const maxText = 256 << 10

// Parse parses Java properties in UTF-8, Latin-1 or UTF-16. The last value of a key counts. Values lose the white space
// around them. Each property also records how Java reads it, which knows only Latin-1 and keeps white space at the end.
func Parse(data []byte) (Properties, error) {
	if len(data) > maxText {
		return nil, errors.New("the settings have more than " + typed.FormatSize(maxText))
	}
	latin := properties.Loader{Encoding: properties.ISO_8859_1, DisableExpansion: true}
	java, err := latin.LoadBytes(asJavaReadsIt(data))
	if err != nil { // the file is in UTF-16, or fails below
		java = properties.NewProperties()
	}
	data, err = textfile.Decode(data)
	if err != nil {
		return nil, err
	}
	if at := bytes.IndexByte(data, 0); at >= 0 { // its keys would all count as without effect
		return nil, fmt.Errorf("byte %d is zero: the file is not text, or UTF-16 without a byte order mark", at)
	}
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	if !utf8.Valid(data) {
		loader.Encoding = properties.ISO_8859_1
	}
	loaded, err := loader.LoadBytes(asJavaReadsIt(joinedMark.ReplaceAll(data, []byte("$1"))))
	if err != nil {
		return nil, err
	}
	var all Properties
	for _, key := range loaded.Keys() {
		value, _ := loaded.Get(key)
		p := Property{Key: strings.TrimSpace(key), Value: strings.TrimSpace(value)}
		inJava, isFound := java.Get(p.Key)
		if p.isHidden = !isFound; inJava != p.Value {
			p.inJava = inJava
		}
		all = append(all, p)
	}
	return all, nil
}

var (
	// A byte order mark begins a line where files were joined.
	joinedMark = regexp.MustCompile(`([\r\n])\x{feff}`)
	lineEnd    = regexp.MustCompile(`\r\n?|\n|\z`)
	withoutKey = regexp.MustCompile(`(?m)^([ \t\f]*)([=:])`)
)

// asJavaReadsIt rewrites what Java accepts and the library does not: a line that is continued after CRLF or at the end
// of the text, and one without a key, such as a rule of equals signs.
func asJavaReadsIt(data []byte) []byte {
	return withoutKey.ReplaceAll(lineEnd.ReplaceAll(data, []byte("\n")), []byte(`$1\$2`))
}

// Encode returns the text of the properties.
func (p Properties) Encode() []byte {
	all := properties.NewProperties()
	all.DisableExpansion, all.WriteSeparator = true, "="
	for _, one := range p {
		_, _, _ = all.Set(one.Key, one.Value) // only the expansion fails
	}
	var text bytes.Buffer
	_, _ = all.Write(&text, properties.UTF8) // a buffer accepts all
	return text.Bytes()
}

// Get returns the value of a key, or an empty string.
func (p Properties) Get(key string) string {
	one, _ := p.find(key)
	return one.Value
}

func (p Properties) has(key string) bool { return p.index(key) >= 0 }

func (p Properties) find(key string) (Property, bool) {
	if i := p.index(key); i >= 0 {
		return p[i], true
	}
	return Property{}, false
}

// contains reports whether p has the key of a property with the same value.
func (p Properties) contains(one Property) bool {
	found, ok := p.find(one.Key)
	return ok && found.Value == one.Value
}

func (p Properties) index(key string) int {
	return slices.IndexFunc(p, func(one Property) bool { return one.Key == key })
}

// take removes a key, and returns its value.
func (p *Properties) take(key string) (value string, ok bool) {
	i := p.index(key)
	if i < 0 {
		return "", false
	}
	value = (*p)[i].Value
	*p = slices.Delete(*p, i, i+1)
	return value, true
}

// Properties returns the settings under RocketMQ's keys. A setting without one has the name of its flag.
func (s *Settings) Properties() Properties {
	var all Properties
	for _, r := range s.Table() {
		for _, k := range r.Keys {
			all = append(all, Property{Key: k.Name, Value: k.get()})
		}
		if len(r.Keys) == 0 {
			all = append(all, Property{Key: r.Name, Value: r.Value.String()})
		}
	}
	return append(all, s.derivedKeys()...)
}
