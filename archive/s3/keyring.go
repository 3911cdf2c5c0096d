package s3

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/singleflight"
)

// recheckAfter is the time after which keys without an expiry are read again, or a failed renewal is repeated.
const recheckAfter = time.Minute

var errNoKeys = errors.New("found no credentials")

// keyring keeps the credentials of a bucket, and renews them in a goroutine. minio-go would do that under a mutex, so
// a source that hangs would block calls beyond the end of their contexts, even while the old keys are valid.
type keyring struct {
	find     func() (aws.Credentials, error)
	signing  *credentials.Credentials // the view of minio-go; its lock comes before mu
	renewals singleflight.Group

	mu           sync.Mutex
	keys, former credentials.Value
	renewAt      time.Time
}

func newKeyring(o Options) *keyring {
	k := &keyring{find: func() (aws.Credentials, error) { return findKeys(o) }}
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

func (k *keyring) renew() error {
	found, err := k.find()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.renewAt = time.Now().Add(recheckAfter)
	if err != nil {
		return fmt.Errorf("%w; %s, or check their source: %w", errNoKeys, setKeys, err)
	}
	keys := credentials.Value{
		AccessKeyID: found.AccessKeyID, SecretAccessKey: found.SecretAccessKey, SessionToken: found.SessionToken,
		Expiration: found.Expires, SignerType: credentials.SignatureV4,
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
