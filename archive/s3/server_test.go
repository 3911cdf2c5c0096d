package s3_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/archive/s3"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/s3test"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var must = storetest.Must

func TestS3KeepsTheContract(t *testing.T) {
	long.Test(t)
	server := s3test.Start(t)
	buckettest.CheckContract(t, func(t *testing.T) archive.Bucket {
		o := server.NewBucket(t)
		o.Prefix = "logs/Orders +ä"
		return s3test.Open(t, o)
	})
	for name, test := range map[string]func(*testing.T, s3.Options){
		"wrong options": testWrongOptions, "neighbours": testNeighbours, "corrupt upload": testCorruptUpload,
		"slow and cut link": testLink,
	} {
		t.Run(name, func(t *testing.T) { test(t, server.NewBucket(t)) })
	}
}

func testWrongOptions(t *testing.T, o s3.Options) {
	key, secret, name := o, o, o
	key.AccessKey, secret.SecretKey, name.Bucket = "wrong", "wrong", "missing"
	buckettest.WantFailure(t.Context(), t, s3test.Open(t, key), archive.ErrDenied)
	buckettest.WantFailure(t.Context(), t, s3test.Open(t, secret), archive.ErrDenied)
	missing := s3test.Open(t, name)
	_, getErr := buckettest.Read(t.Context(), missing, "a", 0, -1)
	_, listErr := buckettest.Keys(t.Context(), missing, "")
	for i, err := range []error{getErr, listErr, missing.Delete(t.Context(), "a")} {
		if !errors.Is(err, archive.ErrNoBucket) {
			t.Errorf("call %d in a missing bucket returned %v", i, err)
		}
	}
	// SeaweedFS takes this for an attempt to create the bucket.
	if err := missing.Put(t.Context(), "a", nil); !errors.Is(err, archive.ErrDenied) {
		t.Errorf("Put into a missing bucket returned %v", err)
	}
}

func testNeighbours(t *testing.T, o s3.Options) {
	whole := s3test.Open(t, o)
	must(t, whole.Put(t.Context(), "a/1", nil))
	must(t, whole.Put(t.Context(), "ab/2", nil))
	for _, o.Prefix = range []string{"a", "/a/"} {
		buckettest.WantKeys(t, s3test.Open(t, o), "", "1")
	}
}

// corrupter replaces the bytes of an upload.
type corrupter struct{}

func (corrupter) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(strings.NewReader("wrong"))
	return http.DefaultTransport.RoundTrip(r)
}

func testCorruptUpload(t *testing.T, o s3.Options) {
	direct := s3test.Open(t, o)
	o.Transport = corrupter{}
	err := s3test.Open(t, o).Put(t.Context(), "a", []byte("right"))
	if err == nil || !strings.Contains(err.Error(), "Digest") {
		t.Errorf("Put returned %v", err)
	}
	buckettest.WantKeys(t, direct, "")
}

func testLink(t *testing.T, o s3.Options) {
	const delay, size = 30 * time.Millisecond, 32 << 20
	proxy := s3test.NewProxy(t, o.Endpoint, delay)
	o.Endpoint = proxy.Endpoint
	b, data := s3test.Open(t, o), buckettest.Random(size)
	must(t, b.Put(t.Context(), "a", data))
	start := time.Now()
	_, err := buckettest.Read(t.Context(), b, "a", 1000, 10_000)
	must(t, err)
	if took := time.Since(start); took < delay {
		t.Errorf("a request took only %v", took)
	}
	requests, up, down := proxy.Requests.Load(), proxy.Uploaded.Load(), proxy.Downloaded.Load()
	if requests != 2 || up < size || up > size+4000 || down < 10_000 || down > 14_000 {
		t.Errorf("%d requests sent %d bytes and received %d", requests, up, down)
	}

	r, err := b.Get(t.Context(), "a", 0, -1) // more than the buffers of a socket hold
	must(t, err)
	defer r.Close()
	proxy.Cut()
	if _, err := io.Copy(io.Discard, r); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("a cut transfer ended with %v", err)
	}
	if _, err := buckettest.Read(t.Context(), b, "a", 0, 1); err == nil || errors.Is(err, archive.ErrNotFound) {
		t.Errorf("Get in an outage returned %v", err)
	}
	proxy.Restore()
	if got, err := buckettest.Read(t.Context(), b, "a", 0, -1); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d bytes after the outage, %v", len(got), err)
	}
}
