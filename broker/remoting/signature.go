package remoting

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"slices"
	"strings"
)

// Credentials sign requests. The signature is the HMAC-SHA1 of the values of the fields, sorted by name, and of the body.
// It covers neither the code, the names of the fields, nor a time: only TLS keeps an eavesdropper from reusing it.
// Source: AclClientRPCHook.
type Credentials struct {
	AccessKey string // the name of the user
	SecretKey string // the password
}

const (
	accessKeyField = "AccessKey"
	signatureField = "Signature"
)

// lateFields are the sets of fields that official clients add after they have signed a request.
var lateFields = [][]string{
	{"__ZONE_NAME", "__ZONE_MODE"}, // Java
	{"_UNIQUE_KEY_QUERY"},          // Java up to 4.9.3
	{"SecurityToken"},              // Go
}

// AccessKey returns the user that a request names, or "". [Command.SignedWith] verifies it.
func (c *Command) AccessKey() string {
	name, _ := c.Fields.Get(accessKeyField)
	return name
}

// SignedWith reports whether a request has a valid signature.
func (c *Command) SignedWith(secretKey string) bool {
	got, _ := c.Fields.Get(signatureField)
	has := func(name string) bool { _, ok := c.Fields.Get(name); return ok }
	for _, late := range lateFields {
		if slices.ContainsFunc(late, has) && hmac.Equal([]byte(got), c.signature(secretKey, late)) {
			return true
		}
	}
	return hmac.Equal([]byte(got), c.signature(secretKey, nil))
}

// Sign adds the access key and the signature to a copy of the fields of a request.
func (c *Command) Sign(with Credentials) {
	c.Fields = slices.Clone(c.Fields)
	c.Fields.put(accessKeyField, with.AccessKey)
	c.Fields.put(signatureField, string(c.signature(with.SecretKey, nil)))
}

func (c *Command) signature(secretKey string, without []string) []byte {
	fields := append(make(Fields, 0, 32), c.Fields...)
	slices.SortFunc(fields, func(a, b Field) int { return strings.Compare(a.Name, b.Name) })
	values := make([]byte, 0, 256)
	for _, f := range fields {
		if f.Name != signatureField && !slices.Contains(without, f.Name) {
			values = append(values, f.Value...)
		}
	}
	mac := hmac.New(sha1.New, []byte(secretKey))
	mac.Write(values)
	mac.Write(c.Body)
	return base64.StdEncoding.AppendEncode(nil, mac.Sum(values[:0]))
}
