package calls

import (
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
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

// Checked is a request that its own node can refuse. A short list can name one large body many times, so a [Client]
// checks it before it copies it.
type Checked interface {
	// Check returns the error that needs no master, or nil.
	Check(*warmlog.Store) error
}

// Sized is a request with messages, for which a [Client] allocates the buffer at once.
type Sized interface{ Size() int }

// SizeOf returns about the size in bytes of the code of valid messages.
func SizeOf(ms []*message.Message) (size int) {
	const fixed = 64
	for _, m := range ms {
		size += fixed + len(m.Topic) + len(m.Body) + len(m.Tags) + len(m.Keys) + len(m.UniqueKey)
		for _, h := range m.Headers {
			size += len(h.Name) + len(h.Value)
		}
		for _, p := range m.Properties {
			size += len(p.Value)
		}
	}
	return size
}

// CheckPut returns the error of warmlog.Store.Put that needs no master, or nil. Package parts cannot name the options.
func CheckPut(store *warmlog.Store, o warmlog.PutOptions, ms []*message.Message) error {
	type checker interface {
		CheckPut(warmlog.PutOptions, []*message.Message) error
	}
	return parts.Of(store).Calls.(checker).CheckPut(o, ms)
}
