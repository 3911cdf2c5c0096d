package s3

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
)

// TestMain hides the credentials of the user, and the role of the machine.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") || name == "HOME" {
			_ = os.Unsetenv(name)
		}
	}
	_ = os.Setenv("AWS_CONFIG_FILE", os.DevNull) // the SDK has found the home directory already
	_ = os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	_ = os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	tempdir.InMemory()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve starts a server, and returns options without credentials whose transport can reach nothing else.
func serve(t *testing.T, handler http.HandlerFunc) Options {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	transport := newTransport()
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != server.Listener.Addr().String() {
			t.Errorf("a request was meant for %s", address)
			return nil, net.ErrClosed
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return Options{Bucket: "bucket", Prefix: "p", Endpoint: server.URL, Transport: transport}
}

func withKeys(o Options) Options {
	o.AccessKey, o.SecretKey, o.SessionToken = "HIDDEN-id", "HIDDEN/key", "HIDDEN+"+strings.Repeat("token", 300)
	return o
}

func open(t *testing.T, o Options) archive.Bucket {
	t.Helper()
	b, err := New(o)
	must(t, err)
	return b
}

// answering returns a bucket whose server has one answer to all requests.
func answering(t *testing.T, status int, contentRange, body string) archive.Bucket {
	return open(t, withKeys(serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Range", contentRange)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	})))
}

func read(t *testing.T, b archive.Bucket, offset, length int64) (string, error) {
	r, err := b.Get(t.Context(), "a", offset, length)
	if err != nil {
		return "", err
	}
	defer r.Close()
	data, err := io.ReadAll(r)
	return string(data), err
}

func wantHarmless(t *testing.T, text string) {
	t.Helper()
	if strings.Contains(text, "HIDDEN") || strings.ContainsAny(text, "\n\x1b\u009b\u202e") || len(text) > 1000 {
		t.Errorf("the text is %q", text)
	}
}
