package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/warmlog/warmlog/archive"
)

func file(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// serveRoles plays the three services for roles, and a bucket that passes on the signatures of deletions.
func serveRoles(t *testing.T, signatures chan<- string) Options {
	o := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch last := filepath.Base(r.URL.Path); last {
		case "token", "security-credentials":
			fmt.Fprint(w, "instance")
		case "instance", "container":
			fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s"}`, last)
		case "sts":
			fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
				<AssumeRoleWithWebIdentityResult><Credentials>
				<AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
				</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
		case "a":
			signatures <- r.Header.Get("Authorization")
			w.WriteHeader(http.StatusNoContent)
		default:
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<Error><Code>Bad</Code><Message>%s</Message></Error>", r.FormValue("WebIdentityToken"))
		}
	})
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", o.Endpoint)
	t.Setenv("AWS_ENDPOINT_URL_STS", o.Endpoint+"/sts")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
	return o
}

func TestEachSourceOfCredentialsOverridesTheLaterOnes(t *testing.T) {
	signatures := make(chan string, 1)
	o := serveRoles(t, signatures)
	endpoint := o.Endpoint
	o.Endpoint = ""
	t.Setenv("AWS_ENDPOINT_URL", endpoint)
	t.Setenv("AWS_REGION", "moon-1")
	want := func(key string) {
		t.Helper()
		must(t, open(t, o).Delete(t.Context(), "a"))
		if got := <-signatures; !strings.Contains(got, "="+key+"/") || !strings.Contains(got, "/moon-1/") {
			t.Errorf("signed as %s, want the key %s", got, key)
		}
	}
	want("instance")
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", endpoint+"/container")
	want("container")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", file(t, "token"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file(t, "[mine]\naws_access_key_id=file\naws_secret_access_key=s"))
	want("web")
	t.Setenv("AWS_PROFILE", "mine")
	want("file")
	t.Setenv("AWS_ACCESS_KEY_ID", "environment")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	want("environment")
	o = withKeys(o)
	want(o.AccessKey)
}

func TestABrokenSourceIsNotReplacedByTheRoleOfTheInstance(t *testing.T) {
	o := serveRoles(t, make(chan string, 10))
	t.Setenv("AWS_ENDPOINT_URL_STS", o.Endpoint+"/refusing")
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED":          "TRUE",
		"AWS_SECRET_ACCESS_KEY":              "HIDDEN",
		"AWS_PROFILE":                        "missing",
		"AWS_SHARED_CREDENTIALS_FILE":        file(t, "[default]\naws_secret_access_key HIDDEN"),
		"AWS_WEB_IDENTITY_TOKEN_FILE":        file(t, "HIDDEN"),
		"AWS_CONTAINER_CREDENTIALS_FULL_URI": o.Endpoint + "/refusing",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			err := open(t, o).Delete(t.Context(), "a")
			if !errors.Is(err, archive.ErrDenied) {
				t.Fatalf("Delete returned %v", err)
			}
			wantHarmless(t, err.Error())
		})
	}
}

func TestCallsWaitForARenewalOnlyWithoutValidKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, source := newKeyring(Options{}), make(chan string)
		k.find = func() (credentials.Value, error) {
			key := <-source
			return credentials.Value{AccessKeyID: key, SecretAccessKey: key, Expiration: time.Now().Add(time.Hour)}, nil
		}
		for i, step := range []struct {
			pause     time.Duration
			err       error
			key, next string // an empty next key lets the renewal fail
		}{
			{0, context.DeadlineExceeded, "", "first"},
			{31 * time.Minute, nil, "first", ""},
			{2 * time.Minute, nil, "first", "second"},
			{61 * time.Minute, context.DeadlineExceeded, "second", ""},
		} {
			time.Sleep(step.pause)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := k.prepare(ctx)
			cancel()
			if keys, _ := k.signing.GetWithContext(nil); err != step.err || keys.AccessKeyID != step.key {
				t.Errorf("step %d: the key is %q, %v", i, keys.AccessKeyID, err)
			}
			source <- step.next
		}
	})
}

func TestARenewalFollowsASourceThatIgnoresItsDeadline(t *testing.T) {
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/container") // the transport opens no connection
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		release := make(chan struct{})
		k := newKeyring(Options{Transport: transportFunc(func(*http.Request) (*http.Response, error) {
			key := "new"
			if requests.Add(1) == 1 {
				<-release
				key = "late"
			}
			body := strings.NewReader(`{"AccessKeyId": "` + key + `", "SecretAccessKey": "s"}`)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
		})})
		if err := k.prepare(t.Context()); !errors.Is(err, errNoKeys) {
			t.Errorf("the first renewal returned %v", err)
		}
		must(t, k.prepare(t.Context()))
		close(release)
		synctest.Wait()
		if keys, err := k.Retrieve(); keys.AccessKeyID != "new" {
			t.Errorf("the key is %q, %v", keys.AccessKeyID, err)
		}
	})
}

func TestSearchesThatHangAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		k, release := newKeyring(Options{}), make(chan struct{})
		k.find = func() (credentials.Value, error) {
			calls.Add(1)
			<-release
			return credentials.Value{AccessKeyID: "id", SecretAccessKey: "s"}, nil
		}
		for range 2 * maxSearches {
			if err := k.prepare(t.Context()); !errors.Is(err, errNoKeys) {
				t.Errorf("a renewal returned %v", err)
			}
		}
		if calls.Load() != maxSearches {
			t.Errorf("%d searches hang", calls.Load())
		}
		close(release)
		synctest.Wait()
		must(t, k.prepare(t.Context()))
	})
}
