// Package certs keeps the certificates of a running process current, and warns before they expire.
//
// A tls.Config cannot change the authorities that its client side trusts. So the configuration that [Load] returns is
// also a handle: each handshake passes it to [Current], and gets an ordinary configuration with the present content of
// the files. Connections that are open keep their certificates.
//
// Invariant: a file that is missing, incomplete or invalid never replaces what was loaded before.
package certs

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/textfile"
)

const (
	// readInterval is the least time between two readings of the files. They are compared by their content, because a
	// time of change says nothing after a symbolic link was swapped, as Kubernetes does.
	readInterval = 500 * time.Millisecond
	// settleTime is how long bad files go unreported. A certificate and its key often change one after the other.
	settleTime = 3 * time.Second
)

// Files names PEM files. Cert and Key, or Authorities, may be empty.
type Files struct{ Cert, Key, Authorities string }

// source has the content of some files.
type source struct {
	files      Files
	minVersion uint16
	current    atomic.Pointer[tls.Config]
	failure    atomic.Pointer[error] // has lasted for settleTime; nil: none

	mu           sync.Mutex // held while the files are read; guards the rest
	read         time.Time
	failingSince time.Time
	pair         []tls.Certificate
	pool         *x509.CertPool
	pairText     []byte
	poolText     []byte
}

// sources has the *source of each *tls.Config that Load has returned. A process loads only a few.
var sources sync.Map

func sourceOf(config *tls.Config) *source {
	found, _ := sources.Load(config)
	s, _ := found.(*source)
	return s
}

// Load returns a configuration for both ends of connections, or nil without files. With Authorities, a server requires
// the certificates of clients. The caller must not change the configuration.
func Load(files Files, minVersion uint16) (*tls.Config, error) {
	if files.Cert == "" && files.Authorities == "" {
		return nil, nil
	}
	s := &source{files: files, minVersion: minVersion, read: time.Now()}
	if err := cmp.Or(s.loadPair(), s.loadPool()); err != nil {
		return nil, err
	}
	sources.Store(s.current.Load(), s)
	return s.current.Load(), nil
}

// HasFiles reports whether a configuration is from [Load].
func HasFiles(config *tls.Config) bool { return sourceOf(config) != nil }

// Current returns the configuration for a handshake. That is config itself, which may be nil, unless it is from [Load].
func Current(config *tls.Config) *tls.Config {
	s := sourceOf(config)
	if s == nil {
		return config
	}
	s.refresh()
	return s.current.Load()
}

// ClientCertificate returns a tls.Config.GetClientCertificate that offers the current certificate of another
// configuration, which may be nil.
func ClientCertificate(config *tls.Config) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		current := cmp.Or(Current(config), &tls.Config{})
		if current.GetClientCertificate != nil {
			return current.GetClientCertificate(request)
		}
		for _, own := range current.Certificates {
			if request.SupportsCertificate(&own) == nil {
				return &own, nil
			}
		}
		return &tls.Certificate{}, nil
	}
}

// refresh reads the files again if that is due. No other caller waits for that, because a file system can hang.
func (s *source) refresh() {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	if time.Since(s.read) < readInterval {
		return
	}
	s.read = time.Now()
	var pairErr, poolErr error
	if !isStream(s.files.Cert) && !isStream(s.files.Key) {
		pairErr = s.loadPair()
	}
	if !isStream(s.files.Authorities) {
		poolErr = s.loadPool()
	}
	switch err := cmp.Or(pairErr, poolErr); {
	case err == nil:
		s.failingSince = time.Time{}
		s.failure.Store(nil)
	case s.failingSince.IsZero():
		s.failingSince = s.read
	case s.read.Sub(s.failingSince) >= settleTime:
		s.failure.Store(new(fmt.Errorf("the earlier content stays in use: %w", err)))
	}
}

// isStream reports whether a file can be read only once, as the pipe of a shell's <(command) can.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

func (s *source) loadPair() error {
	if s.files.Cert == "" {
		return nil
	}
	cert, certErr := readPEM(s.files.Cert)
	key, keyErr := readPEM(s.files.Key)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return err
	}
	text := slices.Concat(cert, key)
	if s.pair != nil && bytes.Equal(text, s.pairText) {
		return nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err == nil && s.pair != nil && isValid(s.pair[0]) && !isValid(pair) {
		err = errors.New("it has expired, or is not valid yet")
	}
	if err != nil {
		return fmt.Errorf("certificate %s with key %s: %w", s.files.Cert, s.files.Key, err)
	}
	s.pair, s.pairText = []tls.Certificate{pair}, text
	s.publish()
	return nil
}

// isValid reports whether the present time is within the validity of a certificate.
func isValid(pair tls.Certificate) bool {
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	return err == nil && !time.Now().Before(leaf.NotBefore) && !time.Now().After(leaf.NotAfter)
}

func (s *source) loadPool() error {
	if s.files.Authorities == "" {
		return nil
	}
	text, err := readPEM(s.files.Authorities)
	if err != nil {
		return err
	}
	if s.pool != nil && bytes.Equal(text, s.poolText) {
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s has no certificate", s.files.Authorities)
	}
	s.pool, s.poolText = pool, text
	s.publish()
	return nil
}

// publish replaces the configuration. A new one resumes no session of an earlier certificate.
func (s *source) publish() {
	config := &tls.Config{MinVersion: s.minVersion, Certificates: s.pair}
	if s.pool != nil {
		config.RootCAs, config.ClientCAs, config.ClientAuth = s.pool, s.pool, tls.RequireAndVerifyClientCert
	}
	s.current.Store(config)
}

// readPEM reads a PEM file. Files that were joined into one can have a byte order mark each.
func readPEM(path string) ([]byte, error) {
	data, err := textfile.Read(path, textfile.MaxPEM)
	if err != nil {
		return nil, err
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if bytes.LastIndex(text, []byte("-----BEGIN")) > bytes.LastIndex(text, []byte("-----END")) {
		return nil, fmt.Errorf("%s ends within a certificate or key", path) // a decoder would ignore that one
	}
	return bytes.ReplaceAll(text, []byte(textfile.Mark), nil), nil
}
