package replication

import (
	"crypto/hmac"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/node/secret"
)

// Security protects the replication port. A port that other machines can reach needs a Secret, TLS that verifies client
// certificates, or TrustedNetwork. Otherwise the node does not start. A port on the loopback interface needs none of
// them. It then serves only the account of its process, and root, as far as Linux can name the owner of a connection.
// On macOS it serves each process of the machine.
type Security struct {
	// TLS encrypts the connections with certificates of the user. The same configuration serves as server and as
	// client. All nodes need it, or none. nil: only a Secret encrypts them.
	//
	// It takes the place of a Secret only with RequireAndVerifyClientCert and ClientCAs, or if it requires a
	// certificate and checks that in VerifyPeerCertificate or VerifyConnection. It does not with GetConfigForClient.
	//
	// To renew the certificate without a restart, set GetCertificate and GetClientCertificate. The node also calls
	// them every 10 s without a handshake, to report the condition [warmlog.CertificateExpiring].
	TLS *tls.Config
	// Secret authenticates both ends of each connection: every node of the cluster needs the same one. Use at least
	// 16 random bytes, because an attacker can try guesses without asking the node. A byte order mark before the
	// secret makes no difference.
	//
	// Without TLS, the secret also encrypts the connections, by TLS 1.3 with keys that the nodes make themselves. An
	// attacker on the network path can then neither read, change nor repeat the data. Only connections with a node or
	// a tool of release 0.8 stay in clear text.
	Secret []byte
	// TrustedNetwork gives up authentication: each machine and account that reaches the port can read the log in clear
	// text, and replace the master. That holds even with a Secret, so that a group can get its first one without a
	// pause: restart each node with the secret, and then each without TrustedNetwork. The requirements of TLS stay in
	// force.
	//
	// RocketMQ's slaves have no credentials. So they need TrustedNetwork, except at a loopback port without a Secret.
	TrustedNetwork bool
	// NoRocketMQ refuses RocketMQ's slaves in any case. So does TLS, which their protocol lacks.
	NoRocketMQ bool
	// OtherSecrets are accepted like Secret, and offered after another node has refused Secret. They let a group change
	// its secret without a pause: restart each node with the new secret here, and then each with the new one as Secret
	// and none here. While Secret is empty, the node counts as one without a secret, whatever this list has. No entry
	// may be empty.
	//
	// During a change the count of refused connections can grow a little, because a node may offer the wrong secret
	// first.
	OtherSecrets [][]byte
}

// servesRocketMQ reports whether slaves with RocketMQ's protocol are accepted.
func (s *Security) servesRocketMQ() bool {
	needsNoSecret := len(s.Secret) == 0 || s.TrustedNetwork
	return needsNoSecret && s.TLS == nil && !s.NoRocketMQ
}

// The two ends of a connection prove to each other that they have the same secret:
//
//	connecting node                     listening node
//	greeting ─────────────────────────▶
//	                                  ◀── nonce
//	TLS, if the nonce offers it ◀─────▶
//	nonce, first half of a MAC ───────▶
//	                                  ◀── second half
//
// The MAC covers both nonces. So a recorded half is worthless, and neither node can return the half that it has received.
// Nodes without a secret use an empty key. encryption.go has the step that begins TLS.
const nonceSize = 26 // of a randomID

// errSecret keeps its text, by which a connecting node recognizes the refusal.
var errSecret = errors.New("the shared secrets of the two nodes differ, or only one of them has a secret")

// greet authenticates both ends for the connecting node. It returns the nonce of the other node.
func (n *Node) greet(l *link) (nonce []byte, err error) {
	if err := l.conn.SetDeadline(time.Now().Add(l.dead)); err != nil {
		return nil, err
	}
	if _, err := l.conn.Write([]byte(greeting)); err != nil {
		return nil, err
	}
	theirs, err := l.receiveProof(nonceSize)
	if errors.Is(err, errRefused) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("no answer to the greeting: %w; the other node may require TLS, or be a RocketMQ "+
			"broker, which needs Options.Protocol = RocketMQ", err)
	}
	if err := n.acceptOffer(l, theirs); err != nil {
		return nil, err
	}
	ours := []byte(randomID())
	first, second, err := secret.MAC(l.conn, n.o.secrets()[l.secretForm], ours, theirs)
	if err == nil {
		err = l.sendProof(slices.Concat(ours, first))
	}
	if err != nil {
		return nil, err
	}
	switch got, err := l.receiveProof(secret.HalfSize); {
	case err != nil:
		return nil, err
	case !hmac.Equal(got, second):
		return nil, refusedHere(errSecret)
	}
	next := l.secretForm
	// A node on a trusted network that has got its first secret still takes the empty key, but no calls with it.
	if secret.IsOffer(string(theirs)) && len(n.o.secrets()[next]) == 0 {
		next = 0
	}
	if l.peer != nil {
		n.offers.accept(l.peer.name, next)
	}
	return theirs, l.trust()
}

// authenticate authenticates both ends for the listening node, after the greeting. It returns the nonce of this node.
func (n *Node) authenticate(l *link) (nonce []byte, err error) {
	ours, got, err := n.challenge(l)
	if err != nil {
		return nil, err
	}
	for i, form := range n.o.secrets() {
		first, second, err := secret.MAC(l.conn, form, got[:nonceSize], ours)
		if err != nil {
			return nil, err
		}
		if hmac.Equal(got[nonceSize:], first) {
			l.in.max, l.secretForm = maxHello, i
			return ours, l.sendProof(second)
		}
	}
	return nil, n.refuse(l, errSecret)
}

// sendProof sends a frame of kind kindProof.
func (l *link) sendProof(proof []byte) error {
	return l.send(seal(append(make([]byte, headSize), proof...), kindProof))
}

// receiveProof returns the content of a frame of kind kindProof, which must have the given size.
func (l *link) receiveProof(size int) ([]byte, error) {
	b, err := l.expect(kindProof)
	// The other end has proved nothing yet. Its report could fence this node, so only the text of its refusal counts.
	if r, ok := errors.AsType[*refusal](err); ok {
		*r = refusal{Reason: r.Reason}
	}
	if err != nil {
		return nil, err
	}
	return slices.Clone(b), checkProofSize(b, size)
}

func checkProofSize(proof []byte, size int) error {
	if len(proof) != size {
		return fmt.Errorf("%w: a proof of %d bytes instead of %d", errWire, len(proof), size)
	}
	return nil
}
