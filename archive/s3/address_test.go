package s3

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/archive"
)

// serveByName returns options with the endpoint s3.test:8333. Their transport connects all names to one local server.
func serveByName(t *testing.T, virtualHost bool, handler http.HandlerFunc) Options {
	o := withKeys(serve(t, handler))
	local := strings.TrimPrefix(o.Endpoint, "http://")
	transport := newTransport()
	transport.Proxy = nil
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, local)
	}
	o.Endpoint, o.Transport, o.VirtualHost = "http://s3.test:8333", transport, virtualHost
	return o
}

func listKeys(t *testing.T, b archive.Bucket) (keys string, err error) {
	for object, err := range b.List(t.Context(), "") {
		if err != nil {
			return keys, err
		}
		keys += object.Key
	}
	return keys, nil
}

// answerAll plays a bucket that has the objects a and b, and lists them in two pages.
func answerAll(w http.ResponseWriter, r *http.Request) {
	const page = "<ListBucketResult><Contents><Key>p/%s</Key></Contents>%s</ListBucketResult>"
	switch query := r.URL.Query(); {
	case query.Has("continuation-token"):
		fmt.Fprintf(w, page, "b", "")
	case query.Has("list-type"):
		fmt.Fprintf(w, page, "a", "<IsTruncated>true</IsTruncated><NextContinuationToken>b</NextContinuationToken>")
	case r.Method == http.MethodPut:
		w.Header().Set("ETag", `"1"`)
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	default:
		http.ServeContent(w, r, "", time.Now(), strings.NewReader("0123456789"))
	}
}

func TestVirtualHostMovesTheBucketIntoTheHostName(t *testing.T) {
	for virtualHost, root := range map[bool]string{false: "s3.test:8333/bucket/", true: "bucket.s3.test:8333/"} {
		b := open(t, serveByName(t, virtualHost, func(w http.ResponseWriter, r *http.Request) {
			want := root + "p/a"
			if r.URL.Query().Get("prefix") == "p/" {
				want = root
			}
			if got := r.Host + r.URL.Path; got != want {
				t.Errorf("%s went to %s, want %s", r.Method, got, want)
			}
			answerAll(w, r)
		}))
		must(t, b.Put(t.Context(), "a", []byte("x")))
		if got, err := read(t, b, 3, 3); got != "345" || err != nil {
			t.Errorf("read %q, %v", got, err)
		}
		if got, err := listKeys(t, b); got != "ab" || err != nil {
			t.Errorf("listed %q, %v", got, err)
		}
		must(t, b.Delete(t.Context(), "a"))
	}
}

func TestAnswersOfAVirtualHostAreCheckedAsStrictly(t *testing.T) {
	for _, c := range []struct {
		status int
		body   string
		want   error
	}{
		{404, code("NoSuchKey"), archive.ErrNotFound},
		{404, code("NoSuchBucket"), archive.ErrNoBucket},
		{403, "", archive.ErrDenied},
		{404, "<html>No such site</html>", nil},
		// A server without virtual hosts takes a list for a request for all buckets.
		{200, "<ListAllMyBucketsResult></ListAllMyBucketsResult>", nil},
	} {
		b := open(t, serveByName(t, true, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		_, getErr := read(t, b, 0, -1)
		_, listErr := listKeys(t, b)
		for i, err := range []error{getErr, listErr, b.Put(t.Context(), "a", nil)} {
			if err == nil || errors.Unwrap(err) != c.want {
				t.Errorf("%d %s: call %d returned %v, want %v", c.status, c.body, i, err, c.want)
			}
		}
	}
}

func TestVirtualHostIsCheckedAgainstTheEndpointOfTheEnvironment(t *testing.T) {
	for endpoint, want := range map[string]string{
		"":                      "no certificate",
		"http://127.0.0.1:8333": "IP address",
		"https://s3.test":       "<nil>",
	} {
		t.Setenv("AWS_ENDPOINT_URL", endpoint)
		_, err := New(Options{Bucket: "a.b", VirtualHost: true})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: New returned %v, want %s", endpoint, err, want)
		}
	}
}
