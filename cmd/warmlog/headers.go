package main

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/files/headers"
	"github.com/warmlog/warmlog/message"
)

// headerJSON is a header in the output and the input. Without either field for a value, that is nil.
type headerJSON struct {
	Name        *string `json:"name,omitempty"`
	NameBase64  []byte  `json:"nameBase64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"valueBase64,omitempty"`
}

// showHeaders lists the headers of a record in place of their property. A malformed property stays, so that the line
// has all of its bytes.
func showHeaders(m *messageJSON, v *message.View) {
	all := v.CloneHeaders()
	for _, h := range all {
		var shown headerJSON
		shown.Name, shown.NameBase64 = textOrBytes([]byte(h.Name))
		shown.Value, shown.ValueBase64 = textOrBytes(h.Value)
		m.Headers = append(m.Headers, shown)
	}
	if m.Properties[headers.Property] == string(headers.Append(nil, all)) {
		delete(m.Properties, headers.Property)
	}
}

// textOrBytes returns UTF-8 without zero bytes as text. It returns other bytes, and nil, unchanged.
func textOrBytes(b []byte) (*string, []byte) {
	if b == nil || !isText(b) {
		return nil, b
	}
	return new(string(b)), nil
}

func parseHeaders(given []headerJSON) (all []message.Header, err error) {
	for i, g := range given {
		switch {
		case (g.Name == nil) == (g.NameBase64 == nil):
			return nil, fmt.Errorf("%w: headers[%d] needs either name or nameBase64", message.ErrInvalid, i)
		case g.Value != nil && g.ValueBase64 != nil:
			return nil, fmt.Errorf("%w: headers[%d] has both value and valueBase64", message.ErrInvalid, i)
		}
		h := message.Header{Name: string(g.NameBase64), Value: g.ValueBase64}
		set(&h.Name, g.Name)
		if g.Value != nil {
			h.Value = []byte(*g.Value)
		}
		all = append(all, h)
	}
	return all, nil
}
