package raftlease

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/secret"
)

// A connection carries frames: a length of four bytes, and so many bytes of JSON. It begins with a handshake in which
// both ends prove that they have the secret, as those of replication do. Then requests and their responses take turns.
// After a request of the kind kindRaft, the connection belongs to the transport of Raft.
const (
	wireVersion = 1

	maxHandshake = 16 << 10
	maxFrame     = 256 << 10

	// connectTimeout limits a dial with its handshake.
	connectTimeout = 3 * time.Second
)

// handshake is one of the frames that begin a connection:
//
//	connecting end                 listening end
//	Version, Nonce ──────────────▶
//	                             ◀── Nonce
//	TLS ─────────────────────────▶    if the nonce offers it; the handshake of TLS follows
//	Cluster, Proofs ─────────────▶
//	                             ◀── Proofs
//
// The connecting end sends the first half of a MAC for each of its secrets, and gets the second half of one.
// Package secret explains how TLS is agreed on, and bound to the secret.
type handshake struct {
	Version int      `json:"voters,omitempty"`
	Nonce   string   `json:"nonce,omitempty"`
	TLS     bool     `json:"tls,omitempty"`
	Cluster string   `json:"cluster,omitempty"`
	Proofs  [][]byte `json:"proofs,omitempty"`
	Refusal string   `json:"refusal,omitempty"`
}

// kind is what a request asks for.
type kind string

const (
	// Each voter answers these itself.
	kindCard    kind = "card"    // once its digest differs from Seen, or after pollHold
	kindRaft    kind = "raft"    // the connection is for Raft, to the voter To
	kindRecall  kind = "recall"  // the newest state that it has, committed or not
	kindRecover kind = "recover" // found the next generation
	kindWitness kind = "witness" // its card, if the voter To of Group refuses its connections

	// The leader of Group answers these. Another voter forwards them.
	kindRead    kind = "read"
	kindCommand kind = "command"
	kindAdd     kind = "add"    // the voter at Address
	kindRemove  kind = "remove" // the voter To
	kindLead    kind = "lead"   // pass the lead to the voter To
)

type request struct {
	Kind      kind     `json:"kind"`
	From      *card    `json:"from,omitempty"` // of a voter, with kindCard and kindRaft
	Seen      uint64   `json:"seen,omitempty"`
	To        voterID  `json:"to,omitempty"`
	Address   string   `json:"address,omitempty"`
	Group     group    `json:"group,omitzero"`
	Command   *command `json:"command,omitempty"`
	Forwarded bool     `json:"forwarded,omitempty"`
	Inherits  bool     `json:"inherits,omitempty"` // with kindRead; a client without it is too old
}

// isTooOld reports whether a request is from a voter or node that would misread the state of the lease.
func (r *request) isTooOld() bool {
	return r.From != nil && r.From.isTooOld() || r.Kind == kindRead && !r.Inherits
}

type response struct {
	Error string  `json:"error,omitempty"`
	Final bool    `json:"final,omitempty"` // the error is a [refusal]
	Card  *card   `json:"card,omitempty"`
	Group group   `json:"group,omitzero"`  // of the recalled state; the one that kindRecover has founded
	Voter voterID `json:"voter,omitempty"` // that kindAdd has found
	outcome
}

// refusal is an error after which it is of no use to repeat a request.
type refusal string

func (r refusal) Error() string { return string(r) }

func refusef(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

func isRefusal(err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok
}

type frame interface{ handshake | request | response }

func send[F frame](conn net.Conn, f *F) error {
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	_, err = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

var errNoVoter = errors.New("the other end is no voter, or only one of the two has TLS")

// receive reads no byte beyond its frame.
func receive[F frame](conn net.Conn, limit uint32) (*F, error) {
	var head [4]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > limit {
		return nil, fmt.Errorf("%w: a frame of %d bytes", errNoVoter, size)
	}
	text := make([]byte, size)
	if _, err := io.ReadFull(conn, text); err != nil {
		return nil, err
	}
	f := new(F)
	if err := json.Unmarshal(text, f); err != nil {
		return nil, fmt.Errorf("%w: %w", errNoVoter, err)
	}
	return f, nil
}

// exchange sends a request, and returns its response. After an error the connection is of no further use.
func exchange(ctx context.Context, conn net.Conn, r *request) (*response, error) {
	stop := context.AfterFunc(ctx, func() { hangUp(conn) })
	var answer *response
	err := send(conn, r)
	if err == nil {
		answer, err = receive[response](conn, maxFrame)
	}
	if !stop() {
		return nil, wake.Explain(ctx.Err(), "the voter does not answer")
	}
	return answer, err
}

// err returns the error that the other end has sent, or nil.
func (r *response) err() error {
	switch {
	case r.Error == "":
		return nil
	case r.Final:
		return refusal(r.Error)
	}
	return errors.New(r.Error)
}

// connect returns an authenticated connection to a voter.
func (o *Options) connect(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	plain, err := o.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = plain.Close() })
	conn, err := secret.ClientTLS(ctx, plain, o.TLS, address)
	if err == nil {
		conn, err = o.greet(conn)
	}
	if !stop() {
		err = wake.Explain(ctx.Err(), "it accepts the connection, but does not answer")
	}
	if err != nil {
		_ = plain.Close()
		return nil, err
	}
	return conn, nil
}

var errSecret = errors.New("the shared secrets of the two ends differ, or only one of them has a secret")

// secrets returns the forms of the secrets that this end accepts.
func (o *Options) secrets() [][]byte { return secret.Keys(o.Secret, o.OtherSecrets, o.TrustedNetwork) }

// proofs returns both halves of the MAC for each secret. The prefix makes them worthless at the port of replication.
func (o *Options) proofs(conn net.Conn, connecting, listening string) (firsts, seconds [][]byte, _ error) {
	for _, form := range o.secrets() {
		first, second, err := secret.MAC(conn, form, []byte("voters "+connecting), []byte(" "+listening))
		if err != nil {
			return nil, nil, err
		}
		firsts, seconds = append(firsts, first), append(seconds, second)
	}
	return firsts, seconds, nil
}

// match returns the index of the first proof of ours that is among theirs, or -1.
func match(ours, theirs [][]byte) int {
	return slices.IndexFunc(ours, func(own []byte) bool {
		return slices.ContainsFunc(theirs, func(other []byte) bool { return hmac.Equal(own, other) })
	})
}

// step sends a frame of the connecting end, and returns the answer.
func step(conn net.Conn, h *handshake) (*handshake, error) {
	if err := send(conn, h); err != nil {
		return nil, err
	}
	answer, err := receive[handshake](conn, maxHandshake)
	switch {
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("it has closed the connection: it stops, or %w", errNoVoter)
	case err == nil && answer.Refusal != "":
		return nil, fmt.Errorf("it refuses the connection: %.400q", answer.Refusal)
	}
	return answer, err
}

// greet is the handshake of the connecting end. It returns the connection to go on with.
func (o *Options) greet(conn net.Conn) (net.Conn, error) {
	nonce := rand.Text()
	answer, err := step(conn, &handshake{Version: wireVersion, Nonce: nonce})
	if err != nil {
		return nil, err
	}
	if secret.IsOffer(answer.Nonce) && secret.Encrypts(conn, o.secrets()) {
		if err := send(conn, &handshake{TLS: true}); err != nil {
			return nil, err
		}
		if conn, err = secret.EncryptDialed(conn, conn); err != nil {
			return nil, err
		}
	}
	firsts, seconds, err := o.proofs(conn, nonce, answer.Nonce)
	if err != nil {
		return nil, err
	}
	if answer, err = step(conn, &handshake{Cluster: o.Cluster, Proofs: firsts}); err != nil {
		return nil, err
	}
	if match(seconds, answer.Proofs) < 0 {
		return nil, errSecret
	}
	return conn, nil
}

// challenge sends the nonce of the listening end, and returns it with the frame that has the proofs of the other end.
// It also returns the connection to go on with, which has TLS if the other end has asked for that.
func (o *Options) challenge(conn net.Conn) (_ net.Conn, nonce string, proof *handshake, err error) {
	nonce = rand.Text()
	offersTLS := secret.Encrypts(conn, o.secrets())
	if offersTLS {
		nonce = secret.Offer(nonce)
	}
	if err := send(conn, &handshake{Nonce: nonce}); err != nil {
		return nil, "", nil, err
	}
	proof, err = receive[handshake](conn, maxHandshake)
	if err != nil || !offersTLS || !proof.TLS {
		return conn, nonce, proof, err
	}
	if conn, err = secret.EncryptAccepted(conn, conn); err != nil {
		return nil, "", nil, err
	}
	proof, err = receive[handshake](conn, maxHandshake)
	return conn, nonce, proof, err
}

// admit is the handshake of the listening end. It returns the connection to go on with.
func (o *Options) admit(conn net.Conn) (net.Conn, error) {
	otherAccount := exposure.AdmitPeer(exposure.Voter, conn, o.Secret, o.TLS, o.TrustedNetwork)
	if o.TLS != nil {
		conn = secret.ServerTLS(conn, o.TLS)
	}
	refuse := func(cause error) error { return cmp.Or(send(conn, &handshake{Refusal: cause.Error()}), cause) }
	hello, err := receive[handshake](conn, maxHandshake)
	if err != nil {
		return nil, err
	}
	if otherAccount != nil {
		return nil, refuse(otherAccount)
	}
	if hello.Version != wireVersion {
		return nil, refuse(fmt.Errorf("the voter speaks version %d, and not %d", wireVersion, hello.Version))
	}
	conn, nonce, proof, err := o.challenge(conn)
	if err != nil {
		return nil, err
	}
	firsts, seconds, err := o.proofs(conn, hello.Nonce, nonce)
	if err != nil {
		return nil, err
	}
	i := match(firsts, proof.Proofs)
	switch {
	case i < 0:
		return nil, refuse(errSecret)
	case proof.Cluster != o.Cluster:
		return nil, refuse(fmt.Errorf("it has the cluster %.64s, and not %.64s", o.Cluster, proof.Cluster))
	}
	return conn, send(conn, &handshake{Proofs: seconds[i : i+1]})
}

// hangUp closes a connection without the last message of TLS, which can block.
func hangUp(conn net.Conn) { _ = secret.WithoutTLS(conn).Close() }
