package buckettest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/long"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Random returns n random bytes.
func Random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

// Read returns a range of an object.
func Read(ctx context.Context, b archive.Bucket, key string, offset, length int64) ([]byte, error) {
	r, err := b.Get(ctx, key, offset, length)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// Keys returns the sorted keys with a prefix.
func Keys(ctx context.Context, b archive.Bucket, prefix string) (keys []string, err error) {
	for o, err := range b.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, o.Key)
	}
	slices.Sort(keys)
	return keys, nil
}

// WantKeys checks the result of [Keys].
func WantKeys(t *testing.T, b archive.Bucket, prefix string, want ...string) {
	t.Helper()
	if got, err := Keys(t.Context(), b, prefix); err != nil || !slices.Equal(got, want) {
		t.Errorf("the list of %q is %q, %v; want %q", prefix, got, err, want)
	}
}

// WantFailure checks that all four calls fail with an error.
func WantFailure(ctx context.Context, t *testing.T, b archive.Bucket, want error) {
	t.Helper()
	errs := map[string]error{"Put": b.Put(ctx, "a/b", []byte("x")), "Delete": b.Delete(ctx, "a/b")}
	_, errs["Get"] = Read(ctx, b, "a/b", 0, -1)
	_, errs["List"] = Keys(ctx, b, "a/")
	for call, err := range errs {
		if !errors.Is(err, want) || errors.Is(err, archive.ErrNotFound) {
			t.Errorf("%s returned %v, want %v", call, err, want)
		}
	}
}

// CheckContract checks the promises of archive.Bucket, each in an empty bucket.
func CheckContract(t *testing.T, empty func(*testing.T) archive.Bucket) {
	for name, test := range map[string]func(*testing.T, archive.Bucket){
		"ranges": testRanges, "life of an object": CheckLife, "prefixes": testPrefixes, "long list": testLongList,
		"whole objects": testWholeObjects, "bad arguments": testBadArguments,
	} {
		t.Run(name, func(t *testing.T) { test(t, empty(t)) })
	}
}

func testRanges(t *testing.T, b archive.Bucket) {
	for _, size := range []int64{0, 1, 600_001} {
		key, data := fmt.Sprint("data/", size), Random(int(size))
		must(t, b.Put(t.Context(), key, data))
		for _, offset := range []int64{0, 1, max(size-1, 0), size, size + 1, math.MaxInt64} {
			for _, length := range []int64{-1, 0, 1, 5000, size, math.MaxInt64} {
				want := data[min(offset, size):]
				if length >= 0 {
					want = want[:min(length, int64(len(want)))]
				}
				if got, err := Read(t.Context(), b, key, offset, length); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%d bytes at %d of %d: got %d, %v", length, offset, size, len(got), err)
				}
			}
		}
	}
}

// CheckLife is the part of [CheckContract] that creates, replaces, lists and deletes an object.
func CheckLife(t *testing.T, b archive.Bucket) {
	const key = "a/b/c-1.x"
	for range 2 {
		must(t, b.Delete(t.Context(), key))
		WantKeys(t, b, "")
		for _, length := range []int64{-1, 0, 1} {
			if _, err := b.Get(t.Context(), key, 0, length); !errors.Is(err, archive.ErrNotFound) {
				t.Errorf("Get of a missing object returned %v", err)
			}
		}
		must(t, b.Put(t.Context(), key, []byte("first")))
		must(t, b.Put(t.Context(), key, []byte("2nd")))
		WantKeys(t, b, "", key)
		for o, err := range b.List(t.Context(), "") {
			if err != nil || o.Size != 3 || time.Since(o.Modified).Abs() > time.Hour {
				t.Errorf("listed %+v, %v", o, err)
			}
		}
	}
}

func testPrefixes(t *testing.T, b archive.Bucket) {
	keys := []string{"a.x", "a/1", "a/b/2", "ab/3"}
	for _, key := range keys {
		must(t, b.Put(t.Context(), key, []byte(key)))
	}
	WantKeys(t, b, "", keys...)
	WantKeys(t, b, "a/", "a/1", "a/b/2")
	WantKeys(t, b, "a/b/", "a/b/2")
	WantKeys(t, b, "c/")
	for _, err := range b.List(t.Context(), "") {
		if err != nil {
			t.Error(err)
		}
		break // a further object would panic
	}
}

func testLongList(t *testing.T, b archive.Bucket) {
	long.Slow(t)
	var keys []string
	for i := range 1010 {
		keys = append(keys, fmt.Sprintf("data/%d/%04d", i/335, i))
		must(t, b.Put(t.Context(), keys[i], nil))
	}
	WantKeys(t, b, "", keys...)
	WantKeys(t, b, "data/", keys...)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last error
	for _, last = range b.List(ctx, "") {
		cancel()
	}
	if !errors.Is(last, context.Canceled) {
		t.Errorf("a cancelled list ended with %v", last)
	}
}

func testWholeObjects(t *testing.T, b archive.Bucket) {
	data := Random(1 << 20)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 3 {
				if err := b.Put(t.Context(), "a/b/c", data); err != nil {
					t.Error(err)
				}
				if got, err := Read(t.Context(), b, "a/b/c", 0, -1); err != nil || !bytes.Equal(got, data) {
					t.Errorf("read %d bytes, %v", len(got), err)
				}
				WantKeys(t, b, "", "a/b/c")
			}
		})
	}
	all.Wait()
}

func testBadArguments(t *testing.T, b archive.Bucket) {
	for _, key := range []string{"", ".", "../x", "a/../../x", "a//b", "a/", "a\x00"} {
		_, err := Read(t.Context(), b, key, 0, -1)
		for _, err := range []error{err, b.Put(t.Context(), key, nil), b.Delete(t.Context(), key)} {
			if err == nil || errors.Is(err, archive.ErrNotFound) {
				t.Errorf("the key %q gave %v", key, err)
			}
		}
	}
	must(t, b.Put(t.Context(), "x", []byte("x")))
	if _, err := Read(t.Context(), b, "x", -1, 1); err == nil {
		t.Error("a negative offset was accepted")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	WantFailure(ctx, t, b, context.Canceled)
	WantKeys(t, b, "", "x")
}
