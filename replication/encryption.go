package replication

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/node/secret"
)

// Package secret explains how two nodes with a secret agree on TLS. Here the request for it is an empty frame of kind
// kindProof. Both functions replace link.conn, so they run before other goroutines use the link.

// acceptOffer begins TLS at the connecting node, if the nonce of the other one offers it.
func (n *Node) acceptOffer(l *link, nonce []byte) error {
	if !secret.IsOffer(string(nonce)) || !secret.Encrypts(l.conn, n.o.secrets()) {
		return nil
	}
	if l.r.Buffered() > 0 { // these bytes would pass for the first ones that TLS has protected
		return fmt.Errorf("%w: bytes after the nonce", errWire)
	}
	if err := l.sendProof(nil); err != nil {
		return err
	}
	secure, err := secret.EncryptDialed(l.conn)
	if err == nil {
		l.conn = secure
	}
	return err
}

// challenge sends the nonce of the listening node, and begins TLS if the other node asks for it. It returns that nonce,
// and the nonce and the first half of the MAC from the other node.
func (n *Node) challenge(l *link) (nonce, proof []byte, err error) {
	ours := randomID()
	offersTLS := secret.Encrypts(l.conn, n.o.secrets())
	if offersTLS {
		ours = secret.Offer(ours)
	}
	if err := l.sendProof([]byte(ours)); err != nil {
		return nil, nil, err
	}
	proof, err = l.expect(kindProof)
	if err == nil && offersTLS && len(proof) == 0 {
		if err = l.encryptAccepted(); err == nil {
			proof, err = l.expect(kindProof)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	return []byte(ours), proof, checkProofSize(proof, nonceSize+secret.HalfSize)
}

// encryptAccepted begins TLS at the listening node. The first bytes of its handshake can have arrived with the request.
func (l *link) encryptAccepted() error {
	unread, _ := l.r.Peek(l.r.Buffered()) // cannot fail
	secure, err := secret.EncryptAccepted(l.conn, unread)
	if err == nil {
		l.conn = secure
		l.r.Reset(l)
	}
	return err
}
