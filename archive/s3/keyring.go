package s3

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/singleflight"
)

// recheckAfter is the time after which keys without an expiry are read again, or a failed renewal is repeated.
const recheckAfter = time.Minute

const (
	// renewalTimeout exceeds the timeouts of all sources. It ends the wait for a call that cannot be cancelled: a read
	// from a named pipe or a dead network mount, a DNS lookup of minio-go, or a Transport that ignores its context.
	renewalTimeout = 90 * time.Second
	// maxSearches limits the searches that hang in such a call. Each can occupy a thread, and the Go runtime ends a
	// program that has 10,000 threads.
	maxSearches = 100
)

var errNoKeys = errors.New("found no credentials")

// keyring keeps the credentials of a bucket, and renews them in a goroutine. minio-go would do that under a mutex, so
// a source that hangs would block calls beyond the end of their contexts, even while the old keys are valid.
type keyring struct {
	find     func() (credentials.Value, error)
	signing  *credentials.Credentials // the view of minio-go; its lock comes before mu
	renewals singleflight.Group
	searches atomic.Int32 // calls of find that have not returned

	mu           sync.Mutex
	keys, former credentials.Value
	renewAt      time.Time
}

func newKeyring(o Options) *keyring {
	k := &keyring{find: func() (credentials.Value, error) { return findKeys(o, defaultTimeouts) }}
	k.signing = credentials.New(k)
	return k
}

// prepare starts a renewal if one is due. It waits only if there are no valid keys.
func (k *keyring) prepare(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	k.mu.Lock()
	expired := !k.keys.Expiration.IsZero() && time.Now().After(k.keys.Expiration)
	valid := k.keys.AccessKeyID != "" && !expired
	var renewal <-chan singleflight.Result
	if !valid || time.Now().After(k.renewAt) {
		renewal = k.renewals.DoChan("", func() (any, error) { return nil, k.renew() })
	}
	k.mu.Unlock()
	if valid {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case result := <-renewal:
		return result.Err
	}
}

// search calls find, and abandons that call after renewalTimeout, so that the next renewal can run. A late result is
// dropped, because it could replace newer keys.
func (k *keyring) search() (credentials.Value, error) {
	if k.searches.Load() >= maxSearches {
		return credentials.Value{}, fmt.Errorf("%d earlier searches still hang: check the files of the credentials, "+
			"or restart the program", maxSearches)
	}
	var keys credentials.Value
	done := make(chan error, 1)
	k.searches.Add(1)
	go func() {
		var err error
		keys, err = k.find()
		k.searches.Add(-1)
		done <- err
	}()
	select {
	case err := <-done:
		return keys, err
	case <-time.After(renewalTimeout):
		return credentials.Value{}, fmt.Errorf("their source has not answered within %v", renewalTimeout)
	}
}

func (k *keyring) renew() error {
	keys, err := k.search()
	incomplete := keys.AccessKeyID == "" || keys.SecretAccessKey == ""
	if err == nil && incomplete {
		err = errors.New("the access key or the secret key is empty")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.renewAt = time.Now().Add(recheckAfter)
	if err != nil {
		return fmt.Errorf("%w: %w", errNoKeys, err)
	}
	k.former, k.keys = k.keys, keys
	if !keys.Expiration.IsZero() {
		k.renewAt = time.Now().Add(time.Until(keys.Expiration) / 2)
	}
	return nil
}

// redact removes the credentials from a text. A request that still runs can have the former ones.
func (k *keyring) redact(text string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var pairs []string
	for _, keys := range []credentials.Value{k.keys, k.former} {
		for _, secret := range []string{keys.SessionToken, keys.SecretAccessKey, keys.AccessKeyID} {
			if secret != "" {
				pairs = append(pairs, secret, "***", url.QueryEscape(secret), "***")
			}
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// Retrieve and the next two methods implement credentials.Provider without any I/O.
func (k *keyring) Retrieve() (credentials.Value, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys, nil
}

func (k *keyring) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// IsExpired makes minio-go retrieve the keys for each request.
func (k *keyring) IsExpired() bool { return true }
