package raftlease

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication/internal/core"
)

const (
	// pollHold is how long a voter holds a request for its card while that does not change.
	pollHold = time.Second
	// pollTimeout is the time after which a voter that has not returned its card is silent.
	pollTimeout = 3 * time.Second
	// pollPause is the time after a failed request for a card.
	pollPause = 250 * time.Millisecond
	// minPollPause is that time after the first failure, and doubles from there. The next request shows whether the
	// process has ended: see witness.go.
	minPollPause = time.Millisecond
	// interest is how long an address is polled after it was last mentioned, unless it is in the list.
	interest = 10 * time.Second

	maxAddresses = 4 * maxVoters
	maxIdle      = 4 // connections to one address
)

// book knows which voter answers at which address. It polls those of the list, and those that voters mention. So it
// follows voters that move, and learns of each change of the lease without asking the leader of the voters.
type book struct {
	o       *Options
	own     func() *card // of the voter of this process; returns nil if there is none
	storage *storage     // of that voter, or nil
	ctx     context.Context
	polls   sync.WaitGroup
	changed wake.Point

	mu     sync.Mutex
	places []*place // guarded by mu
}

// place is an address with its connections. All its fields but hurry are guarded by book.mu.
type place struct {
	sighting
	mentioned time.Time
	idle      []net.Conn
	hurry     chan struct{} // ends the pause after a failed poll
}

// sighting is the result of the polls of one address.
type sighting struct {
	address string
	listed  bool
	card    *card // the last one, also if the voter has been silent since; nil: it has never answered
	heard   time.Time
	err     error // of the last poll
}

var errUnasked = errors.New("it has not answered yet")

func (s sighting) answers() bool { return s.err == nil }

// hasAddress reports whether a voter that answers was found at an address, by this process or by itself.
func (s sighting) hasAddress(address string) bool {
	return address != "" && (address == s.address || address == s.card.Address)
}

// start polls the list until ctx ends.
func (b *book) start(ctx context.Context, o *Options, own func() *card) {
	b.ctx, b.o, b.own = ctx, o, own
	for _, address := range o.Voters {
		b.mention(address)
	}
}

// mention returns the place of an address, and polls it for a while. It returns nil if the book cannot take it.
func (b *book) mention(address string) *place {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.IndexFunc(b.places, func(p *place) bool { return p.address == address })
	if i < 0 {
		if len(b.places) >= maxAddresses || checkAddress(address) != nil || b.ctx.Err() != nil {
			return nil
		}
		p := &place{hurry: make(chan struct{}, 1)}
		p.sighting = sighting{address: address, listed: slices.Contains(b.o.Voters, address), err: errUnasked}
		i, b.places = len(b.places), append(b.places, p)
		b.polls.Go(func() { b.poll(p) })
	}
	b.places[i].mentioned = time.Now()
	return b.places[i]
}

// announce is mention for a voter that has just shown that it runs.
func (b *book) announce(address string) {
	if p := b.mention(address); p != nil {
		select {
		case p.hurry <- struct{}{}:
		default:
		}
	}
}

func (b *book) poll(p *place) {
	var last *card
	for pause := pollPause; ; {
		var err error
		if last, err = b.nextCard(p, last); !b.record(p, last, err) {
			return
		}
		if err == nil {
			pause = minPollPause
			continue
		}
		select {
		case <-time.After(pause):
		case <-p.hurry:
		case <-b.ctx.Done():
		}
		pause = min(2*pause, pollPause)
	}
}

// nextCard returns the card of a place, once it differs from the last one or after pollHold. It mentions the members
// before it returns, so that no view with this card seems complete without them.
func (b *book) nextCard(p *place, last *card) (*card, error) {
	ctx, cancel := context.WithTimeout(b.ctx, pollTimeout)
	defer cancel()
	r := request{Kind: kindCard, From: b.own()}
	if last != nil {
		r.Seen = last.digest()
	}
	answer, err := b.callAt(ctx, p, &r)
	if err != nil {
		return nil, err
	}
	if !answer.Card.isValid() {
		return nil, errNoVoter
	}
	if answer.Card.isTooOld() {
		return nil, core.ErrTooOld
	}
	for _, address := range answer.Card.referrals() {
		b.mention(address)
	}
	return answer.Card, nil
}

// record stores the result of a poll. It reports whether the polls go on.
func (b *book) record(p *place, c *card, err error) (goesOn bool) {
	defer b.changed.Changed()
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.err = err; err == nil {
		p.card, p.heard = c, time.Now()
	}
	goesOn = b.ctx.Err() == nil && (p.listed || time.Since(p.mentioned) < interest)
	if !goesOn {
		p.err = net.ErrClosed
		b.places = slices.DeleteFunc(b.places, func(other *place) bool { return other == p })
	}
	if p.err != nil { // the other connections have probably failed, too
		for _, conn := range p.idle {
			hangUp(conn)
		}
		p.idle = nil
	}
	return goesOn
}

// call sends a request to the voter at an address.
func (b *book) call(ctx context.Context, address string, r *request) (*response, error) {
	b.mu.Lock()
	p := &place{sighting: sighting{address: address, err: errUnasked}}
	if i := slices.IndexFunc(b.places, func(p *place) bool { return p.address == address }); i >= 0 {
		p = b.places[i]
	}
	b.mu.Unlock()
	return b.callAt(ctx, p, r)
}

func (b *book) callAt(ctx context.Context, p *place, r *request) (_ *response, err error) {
	conn := b.takeIdle(p)
	if conn == nil {
		if conn, err = b.o.connect(ctx, p.address); err != nil {
			return nil, err
		}
	}
	answer, err := exchange(ctx, conn, r)
	if err != nil || !b.keepIdle(p, conn) {
		hangUp(conn)
	}
	if err != nil {
		return nil, err
	}
	return answer, answer.err()
}

// takeIdle returns the oldest idle connection, or nil. The polls thus keep all of them in use.
func (b *book) takeIdle(p *place) (conn net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(p.idle) > 0 {
		conn, p.idle = p.idle[0], p.idle[1:]
	}
	return conn
}

func (b *book) keepIdle(p *place, conn net.Conn) (kept bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if kept = len(p.idle) < maxIdle && slices.Contains(b.places, p); kept {
		p.idle = append(p.idle, conn)
	}
	return kept
}

// look returns the present knowledge, without the voters of other groups.
func (b *book) look() view {
	v := b.sightings()
	if b.storage == nil {
		return v.screen(observer{})
	}
	return v.screen(b.storage.get().observer())
}

func (b *book) sightings() view {
	b.mu.Lock()
	defer b.mu.Unlock()
	v := make(view, len(b.places))
	for i, p := range b.places {
		v[i] = p.sighting
	}
	return v
}

// await waits for a view that meets a condition, and returns the last one.
func (b *book) await(ctx context.Context, condition func(view) bool) (v view, _ error) {
	err := b.changed.Wait(ctx, func() bool {
		v = b.look()
		return condition(v)
	})
	return v, err
}
