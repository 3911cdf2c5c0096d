package forward

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/broker/remoting"
)

// GreetingCode is the code of the request that turns a connection into a tunnel. RocketMQ does not use it.
//
// The request names the client, and its body is a heartbeat with the client's producer groups, if it has any. Request
// and answer each prove that their sender knows the master's token and the administrator's password.
const GreetingCode = 22348

const (
	fieldClient = "client" // of a greeting: the address of the client
	fieldProof  = "proof"  // of a greeting and its answer
	fieldRun    = "run"    // of a greeting: see runOf
	fieldNotRun = "notRun" // of the answer to a write: the master has refused it before it ran
)

// side is an end of a tunnel.
type side string

const (
	slaveSide  side = "slave"
	masterSide side = "master"
)

// proof returns the proof of one end of a connection. It is derived from the secrets of the TLS session (RFC 8446,
// section 7.5), so it is worthless on another connection.
func (f *Forwarder) proof(conn *remoting.Conn, of side, token string) (string, error) {
	state, ok := conn.TLS()
	if !ok {
		return "", errors.New("a tunnel needs TLS")
	}
	session, err := state.ExportKeyingMaterial("EXPERIMENTAL warmlog tunnel", []byte(of), sha256.Size)
	if err != nil {
		return "", err
	}
	mac := hmac.New(sha256.New, []byte(token+"\n"+f.o.Password))
	mac.Write(session)
	return hex.EncodeToString(mac.Sum(nil)), nil
}

// verify returns an error unless a greeting or its answer has the proof of its sender.
func (f *Forwarder) verify(conn *remoting.Conn, c *remoting.Command, sender side, token string) error {
	want, err := f.proof(conn, sender, token)
	if got, _ := c.Fields.Get(fieldProof); err == nil && !hmac.Equal([]byte(got), []byte(want)) {
		return fmt.Errorf("the %s is no broker of this group, or has another administrator", sender)
	}
	return err
}

// greet introduces a client to the master. id is the client's id, or nil before its first heartbeat.
func (f *Forwarder) greet(ctx context.Context, t *tunnel, client *remoting.Conn, id *string) error {
	proof, err := f.proof(t.conn, slaveSide, t.master.Token)
	if err != nil {
		return err
	}
	greeting := &remoting.Command{Code: GreetingCode}
	greeting.Fields.Set(fieldClient, client.RemoteAddr().String())
	greeting.Fields.Set(fieldProof, proof)
	greeting.Fields.Set(fieldRun, runOf(t.master.Token))
	if id != nil {
		addHeartbeat(greeting, f.o.Producers.Memberships(*id, client))
	}
	answer, err := t.conn.Call(ctx, greeting)
	if err != nil {
		return err
	}
	if answer.Code != remoting.Success {
		return fmt.Errorf("code %d: %s", answer.Code, answer.Remark)
	}
	t.heartbeat = id
	return f.verify(t.conn, answer, masterSide, t.master.Token)
}

// addHeartbeat adds the memberships of one producer to a greeting. A client that only produces sends its heartbeats
// only to the master of its route, and the real master needs them for checks and replies.
func addHeartbeat(greeting *remoting.Command, memberships []*clients.Producer) {
	if len(memberships) == 0 {
		return
	}
	last := memberships[0]
	var beat clients.Heartbeat
	for _, p := range memberships {
		beat.ProducerDataSet = append(beat.ProducerDataSet, clients.ProducerData{GroupName: p.Group})
		if p.LastSeen.After(last.LastSeen) {
			last = p
		}
	}
	beat.ClientID = last.ID
	greeting.Language, greeting.Version = last.Language, last.Version
	greeting.Fields.Set("AccessKey", last.User)
	greeting.Body, _ = json.Marshal(beat) // cannot fail
}

// runOf identifies the process that has a token, without revealing the token.
func runOf(token string) string {
	sum := sha256.Sum256([]byte("run\n" + token))
	return hex.EncodeToString(sum[:8])
}

// ErrOtherRun refuses a greeting that is meant for another process. That is no breach of access control: a slave
// follows a master that has restarted a moment before it receives the new token, and repeats the greeting.
var ErrOtherRun = protocol.Refuse(remoting.ServiceNotAvailable,
	"the slave is no broker of this group, or has not learned yet that the master has restarted")

// Welcome handles a greeting. If it returns no error, the connection is a tunnel.
func (f *Forwarder) Welcome(c *Client, r *remoting.Request, answer *remoting.Command) error {
	if run, ok := r.Fields.Get(fieldRun); ok && run != runOf(f.o.Token) {
		return ErrOtherRun
	}
	if err := f.verify(r.Conn(), &r.Command, slaveSide, f.o.Token); err != nil {
		return protocol.Refuse(remoting.NoPermission, "%v", err)
	}
	address, _ := r.Fields.Get(fieldClient)
	origin, err := netip.ParseAddrPort(address)
	if err != nil {
		return protocol.Refuse(remoting.InvalidParameter, "field %s: %v", fieldClient, err)
	}
	proof, err := f.proof(r.Conn(), masterSide, f.o.Token)
	if err != nil {
		return err
	}
	answer.Fields.Set(fieldProof, proof)
	c.origin.Store(&origin)
	if beat, err := clients.ParseHeartbeat(r.Body); err == nil { // without one, the client still sends
		if beat.Owner = quota.Connection(origin); f.o.Password != "" {
			beat.Owner = quota.User(r.AccessKey())
		}
		_ = f.o.Producers.Update(beat, r) // if the table is full, the next greeting retries
	}
	return nil
}
