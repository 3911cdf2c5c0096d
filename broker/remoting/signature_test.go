package remoting

import "testing"

func TestSignatureCoversFieldsAndBody(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*Command)
		valid  bool
	}{
		"nothing":      {func(*Command) {}, true},
		"order":        {func(c *Command) { c.Fields[0], c.Fields[1] = c.Fields[1], c.Fields[0] }, true},
		"zone":         {func(c *Command) { c.Fields.Set("__ZONE_NAME", "east") }, true},
		"value":        {func(c *Command) { c.Fields.put("topic", "Wages") }, false},
		"new field":    {func(c *Command) { c.Fields.Set("offset", "1") }, false},
		"body":         {func(c *Command) { c.Body = nil }, false},
		"user":         {func(c *Command) { c.Fields.put(accessKeyField, "root") }, false},
		"no signature": {func(c *Command) { c.Fields.put(signatureField, "") }, false},
	} {
		c := &Command{Fields: Fields{{"topic", "Orders"}, {"queueId", "0"}}, Body: []byte("body")}
		c.Sign(Credentials{"shop", "secret"})
		if row.change(c); c.SignedWith("secret") != row.valid || c.SignedWith("other") {
			t.Errorf("change of %s: want valid %v", name, row.valid)
		}
	}
}

func BenchmarkSignedWith(b *testing.B) {
	c := &Command{Body: make([]byte, 1024)}
	for _, name := range "abcdefghijkm" {
		c.Fields.Set(string(name), "a value")
	}
	c.Sign(Credentials{"shop", "secret"})
	for b.Loop() {
		c.SignedWith("secret")
	}
}
