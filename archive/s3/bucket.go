package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/warmlog/warmlog/archive"
)

const defaultRegion = "us-east-1"

type bucket struct {
	client *minio.Core
	keys   *keyring
	name   string
	prefix string // empty, or with a slash at its end
	url    string
}

// New returns the bucket that the options name. It reads the local settings of AWS, but sends no request. So wrong
// credentials and a missing bucket are errors of the first call.
func New(o Options) (archive.Bucket, error) {
	o, bundle, err := withSettings(o)
	if err != nil {
		return nil, err
	}
	server, err := o.check()
	if err != nil {
		return nil, err
	}
	lookup, err := bucketLookup(o, server)
	if err != nil {
		return nil, err
	}
	base := o.Transport
	if base == nil {
		base = newTransport()
	}
	transport, err := trusting(base, bundle)
	if err != nil {
		return nil, err
	}
	if o.Transport != nil { // without one, the SDK looks for credentials with its own, which has shorter timeouts
		o.Transport = transport
	}
	b := &bucket{keys: newKeyring(o), name: o.Bucket, url: o.String()}
	if prefix := strings.Trim(o.Prefix, "/"); prefix != "" {
		b.prefix = prefix + "/"
	}
	if !s3utils.IsAmazonEndpoint(*server) {
		o.Region = cmp.Or(o.Region, s3utils.GetRegionFromURL(*server), defaultRegion)
	}
	b.client, err = minio.NewCore(server.Host, &minio.Options{
		Creds: b.keys.signing, Secure: server.Scheme == "https", Region: o.Region, BucketLookup: lookup,
		Transport:  strictTransport{transport},
		MaxRetries: 1, // it counts the first attempt
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b, err)
	}
	b.client.SetS3EnableDualstack(strings.Contains(server.Host, ".dualstack.")) // minio-go would always use that name
	return b, nil
}

// bucketLookup selects the form of addresses. [ParseURL] cannot make this check: if a URL has no endpoint, the
// environment decides whether the server is AWS.
func bucketLookup(o Options, server *url.URL) (minio.BucketLookupType, error) {
	if !o.VirtualHost {
		return minio.BucketLookupAuto, nil
	}
	// The wildcard in the certificates of AWS matches one label. Another server can have a certificate for the bucket.
	if s3utils.IsAmazonEndpoint(*server) && server.Scheme == "https" && strings.Contains(o.Bucket, ".") {
		return 0, errors.New("AWS has no certificate for the virtual-host address of a bucket with a dot in its name")
	}
	return minio.BucketLookupDNS, nil
}

func (b *bucket) String() string       { return b.url }
func (b *bucket) LogValue() slog.Value { return slog.StringValue(b.url) }

// call runs a request for an object, once there are credentials.
func (b *bucket) call(ctx context.Context, verb, key string, request func(object string) error) error {
	if !isCleanPath(key) {
		return b.failure(ctx, verb, key, errors.New("the key is not a clean relative path"))
	}
	err := b.keys.prepare(ctx)
	if err == nil {
		err = request(b.prefix + key)
	}
	return b.failure(ctx, verb, key, err)
}

func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	return b.call(ctx, "put", key, func(object string) error {
		// The signature covers this sum, so a second pass with SHA-256 is not needed. Not all servers know the CRCs.
		sum := md5.Sum(data)
		info, err := b.client.PutObject(ctx, b.name, object, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(sum[:]), "", minio.PutObjectOptions{DisableContentSha256: true})
		if err == nil && info.ETag == "" {
			return errForeign
		}
		return err
	})
}

func (b *bucket) Get(ctx context.Context, key string, offset, length int64) (r io.ReadCloser, err error) {
	err = b.call(ctx, "get", key, func(object string) error {
		var options minio.GetObjectOptions
		switch {
		case offset < 0:
			return fmt.Errorf("the offset %d is negative", offset)
		case length >= 0 && length < math.MaxInt64-offset:
			options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+max(length, 1)-1)) // no range is empty
		default: // also from 0 on: Content-Range has the size even if a proxy removes Content-Length
			options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		}
		body, info, header, err := b.client.GetObject(ctx, b.name, object, options)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			r = http.NoBody
			return nil
		}
		if err != nil {
			return err
		}
		rest, err := seek(body, header.Get("Content-Range"), info.Size, offset)
		if err != nil {
			_ = body.Close()
			return err
		}
		if length >= 0 {
			rest = min(rest, length)
		}
		r = &download{body, rest, func(err error) error { return b.failure(ctx, "get", key, err) }}
		return nil
	})
	return r, err
}

func (b *bucket) List(ctx context.Context, prefix string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		if err := b.list(ctx, prefix, yield); err != nil {
			yield(archive.Object{}, b.failure(ctx, "list", prefix, err))
		}
	}
}

func (b *bucket) list(ctx context.Context, prefix string, yield func(archive.Object, error) bool) error {
	if err := b.keys.prepare(ctx); err != nil {
		return err
	}
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, FetchOwner: new(false)}
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		switch {
		case o.Err != nil:
			return o.Err
		case !strings.HasPrefix(o.Key, options.Prefix):
			return errors.New("the server has listed a key outside of the prefix")
		case strings.HasSuffix(o.Key, "/"): // consoles create such objects to show an empty folder
		case !yield(archive.Object{Key: o.Key[len(b.prefix):], Size: o.Size, Modified: o.LastModified}, nil):
			return nil
		}
	}
	return ctx.Err() // minio-go ends a cancelled list like a complete one
}

func (b *bucket) Delete(ctx context.Context, key string) error {
	return b.call(ctx, "delete", key, func(object string) error {
		err := b.client.RemoveObject(ctx, b.name, object, minio.RemoveObjectOptions{})
		if kindOf(minio.ToErrorResponse(err)) == archive.ErrNotFound { // S3 itself reports success
			return nil
		}
		return err
	})
}
