package calls

import (
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// Message codes a message, which may be nil.
func (c *Codec) Message(p **message.Message) {
	Optional(c, p, func(c *Codec, m *message.Message) {
		c.String(&m.Topic)
		Int(c, &m.QueueID)
		c.Bytes(&m.Body)
		Slice(c, &m.Headers, func(c *Codec, h *message.Header) {
			c.String(&h.Name)
			c.Bytes(&h.Value)
		})
		c.String(&m.Tags)
		c.String(&m.Keys)
		c.String(&m.UniqueKey)
		Slice(c, &m.Properties, func(c *Codec, p *message.Property) {
			c.String(&p.Name)
			c.String(&p.Value)
		})
		Int(c, &m.Flag)
		Int(c, &m.SysFlag)
		Int(c, &m.BornTimestamp)
		hasHost := m.BornHost.IsValid()
		if c.Bool(&hasHost); hasHost {
			c.Text(&m.BornHost)
		}
		Int(c, &m.ReconsumeTimes)
		Int(c, &m.PreparedTransactionOffset)
	})
}

// Place codes the place of a message.
func (c *Codec) Place(p *warmlog.Appended) {
	Int(c, &p.QueueOffset)
	Int(c, &p.PhysicalOffset)
	Int(c, &p.Size)
	Int(c, &p.StoreTimestamp)
	Int(c, &p.Replicas)
	Int(c, &p.QueueID)
	c.Bool(&p.Duplicate)
}

// Sized is a request with messages. A short list can name one large body many times, so a [Client] looks at their size
// before it copies them.
type Sized interface{ Size() int64 }

// SizeOf returns a size in bytes that the records of valid messages have at least. It is about that of their code.
func SizeOf(ms []*message.Message) (size int64) {
	const fixed = 64
	for _, m := range ms {
		size += int64(fixed + len(m.Topic) + len(m.Body) + len(m.Tags) + len(m.Keys) + len(m.UniqueKey))
		for _, h := range m.Headers {
			size += int64(len(h.Name) + len(h.Value))
		}
		for _, p := range m.Properties {
			size += int64(len(p.Value))
		}
	}
	return size
}

// Validate returns the error of the first invalid message, for which a caller need not wait for a master.
func Validate(ms []*message.Message) error {
	for _, m := range ms {
		if err := m.Validate(true); err != nil {
			return err
		}
	}
	return nil
}
