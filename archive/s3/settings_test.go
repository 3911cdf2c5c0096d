package s3

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// roundTripper is a transport of another type than http.Transport.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// privateServer returns a server that accepts uploads, and the file with its authority.
func privateServer(t *testing.T) (server *httptest.Server, bundle string) {
	server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"1"`)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	return server, file(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
}

func TestTheBucketTrustsTheCABundle(t *testing.T) {
	server, bundle := privateServer(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "key")
	upload := func(t *testing.T, transport http.RoundTripper) error {
		return open(t, Options{Bucket: "bucket", Endpoint: server.URL, Transport: transport}).Put(t.Context(), "a", nil)
	}
	plain := &http.Transport{}
	for variable, value := range map[string]string{
		"AWS_CA_BUNDLE": bundle, "AWS_CONFIG_FILE": file(t, "[default]\nca_bundle = "+bundle),
	} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			trusted := server.Client().Transport
			for i, transport := range []http.RoundTripper{nil, plain, trusted, roundTripper(trusted.RoundTrip)} {
				if err := upload(t, transport); err != nil {
					t.Errorf("transport %d: %v", i, err)
				}
			}
		})
	}
	for _, transport := range []http.RoundTripper{nil, plain} {
		if err := upload(t, transport); err == nil || !strings.Contains(err.Error(), "unknown authority") {
			t.Errorf("without the bundle, the upload returns %v", err)
		}
	}
}

func TestAnUnusableCABundleIsRefused(t *testing.T) {
	for _, path := range []string{filepath.Join(t.TempDir(), "missing"), file(t, "no PEM"), "/dev/zero"} {
		t.Setenv("AWS_CA_BUNDLE", path)
		if _, err := New(Options{Bucket: "bucket"}); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("New with %s returns %v", path, err)
		}
	}
}

func TestRequestsForCredentialsUseTheTransportBesideACABundle(t *testing.T) {
	_, bundle := privateServer(t)
	t.Setenv("AWS_CA_BUNDLE", bundle)
	o := serveRoles(t, make(chan string, 10))
	var paths []string
	inner := o.Transport
	o.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		paths = append(paths, r.URL.Path)
		return inner.RoundTrip(r)
	})
	for _, source := range []struct{ variable, value, path string }{
		{"AWS_EC2_METADATA_DISABLED", "false", "/instance"},
		{"AWS_CONTAINER_CREDENTIALS_FULL_URI", o.Endpoint + "/container", "/container"},
		{"AWS_WEB_IDENTITY_TOKEN_FILE", file(t, "token"), "/sts"},
	} {
		paths = nil
		t.Setenv(source.variable, source.value)
		must(t, open(t, o).Delete(t.Context(), "a"))
		if !strings.Contains(fmt.Sprint(paths), source.path) {
			t.Errorf("with %s the transport has carried %v", source.variable, paths)
		}
	}
}

func TestAProfileNamesTheEndpoint(t *testing.T) {
	t.Setenv("AWS_CONFIG_FILE", file(t, `[default]
endpoint_url = http://default.test
[profile region]
region = moon-1
[profile both]
endpoint_url = http://all.test
region = moon-1
services = own
[services own]
s3 =
  endpoint_url = http://s3.test
[profile ignoring]
endpoint_url = http://all.test
ignore_configured_endpoint_urls = true
`))
	for _, c := range []struct{ profile, variable, host, region string }{
		{"", "", "default.test", defaultRegion},
		{"both", "", "s3.test", "moon-1"},
		{"both", "http://variable.test", "variable.test", defaultRegion},
		{"missing", "http://variable.test", "variable.test", defaultRegion},
		{"region", "", "amazonaws.com", defaultRegion},
		{"ignoring", "", "amazonaws.com", defaultRegion},
	} {
		t.Setenv("AWS_PROFILE", c.profile)
		t.Setenv("AWS_ENDPOINT_URL", c.variable)
		var host, signature string
		record := roundTripper(func(r *http.Request) (*http.Response, error) {
			host, signature = r.URL.Host, r.Header.Get("Authorization")
			return nil, io.ErrClosedPipe
		})
		err := open(t, withKeys(Options{Bucket: "bucket", Transport: record})).Delete(t.Context(), "a")
		if !strings.HasSuffix(host, c.host) || !strings.Contains(signature, "/"+c.region+"/") {
			t.Errorf("%+v: the request goes to %q, signed as %q: %v", c, host, signature, err)
		}
	}
}

func TestTheRoleOfAProfileIsAskedForAtItsEndpoint(t *testing.T) {
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/archive")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", file(t, "token"))
	for settings, want := range map[string]string{
		"": "all.test",
		"services = own\n[services own]\nsts =\n  endpoint_url = http://sts.test": "sts.test",
		"ignore_configured_endpoint_urls = true":                                  "amazonaws.com",
	} {
		t.Setenv("AWS_CONFIG_FILE", file(t, "[default]\nendpoint_url = http://all.test\n"+settings))
		var host string
		record := roundTripper(func(r *http.Request) (*http.Response, error) {
			host = r.URL.Host
			return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody}, nil
		})
		_, err := findKeys(Options{Transport: record})
		if !strings.HasSuffix(host, want) {
			t.Errorf("with %q the token goes to %q: %v", settings, host, err)
		}
	}
}

func TestAMissingProfileDoesNotSelectAWS(t *testing.T) {
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_PROFILE", "mistyped")
	if _, err := New(withKeys(Options{Bucket: "bucket"})); err == nil || !strings.Contains(err.Error(), "mistyped") {
		t.Errorf("New returns %v", err)
	}
}
