package main

import (
	"bytes"
	"encoding/base64"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/message"
)

// maxText is the number of bytes to which --text decompresses a body.
const maxText = 64 << 20

// bodyHelp describes bodyFlags.
const bodyHelp = `--text shows a text body as body, also if it is compressed, and other bodies as bodyBase64.
--body shows every body as bodyBase64.`

// bodyFlags select how the commands that print messages show their bodies.
type bodyFlags struct{ stored, text bool }

func (f *bodyFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.stored, "body", false, "add the stored body as bodyBase64")
	cmd.Flags().BoolVar(&f.text, "text", false, "add the decompressed body as body if it is text, else as --body does")
	cmd.MarkFlagsMutuallyExclusive("body", "text")
}

// show sets at most one of the fields for the body.
func (f bodyFlags) show(m *messageJSON, v *message.View) {
	if f.text {
		m.Body = textOf(v)
	}
	if m.Body == nil && (f.stored || f.text) {
		m.BodyBase64 = new(base64.StdEncoding.EncodeToString(v.Body()))
	}
}

// textOf returns a body that is UTF-8 without zero bytes, else nil.
func textOf(v *message.View) *string {
	body, err := v.DecodedBody(nil, maxText)
	if err != nil || !isText(body) {
		return nil
	}
	return new(string(body))
}

func isText(b []byte) bool { return utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 }
