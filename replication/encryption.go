package replication

import (
	"bufio"
	"io"
	"net"

	"github.com/warmlog/warmlog/internal/node/secret"
)

// Package secret explains how two nodes with a secret agree on TLS. Here the request for it is an empty frame of kind
// kindProof.

// acceptOffer begins TLS at the connecting node, if the nonce of the other one offers it.
func (n *Node) acceptOffer(l *link, nonce []byte) error {
	if !secret.IsOffer(string(nonce)) || !secret.Encrypts(l.conn, n.o.secrets()) {
		return nil
	}
	if err := l.sendProof(nil); err != nil {
		return err
	}
	return l.encrypt(secret.EncryptDialed)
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
		if err = l.encrypt(secret.EncryptAccepted); err == nil {
			proof, err = l.expect(kindProof)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	return []byte(ours), proof, checkProofSize(proof, nonceSize+secret.HalfSize)
}

// encrypt puts TLS between the frames and the connection. No other goroutine may use the link yet.
//
// TLS reads from the former reader, and so through link.Read. Each byte that arrives then still renews the deadline.
// On a slow path a whole record of TLS can take longer than a node may be silent.
func (l *link) encrypt(begin func(net.Conn, io.Reader) (secret.TLSConn, error)) error {
	secure, err := begin(l.conn, l.r)
	if err != nil {
		return err
	}
	l.conn, l.r = secure, bufio.NewReaderSize(secure, l.r.Size())
	l.in.r = l.r
	return nil
}
