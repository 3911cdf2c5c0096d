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
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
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
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
			fmt.Fprint(w, "instance")
		case "instance", "container":
			const keys = `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s", "Expiration": %q}`
			fmt.Fprintf(w, keys, last, "2999-01-01T00:00:00Z")
		case "sts":
			fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
				<AssumeRoleWithWebIdentityResult><Credentials>
				<AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
				<Expiration>2999-01-01T00:00:00Z</Expiration>
				</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
		case "a":
			signatures <- r.Header.Get("Authorization")
			w.WriteHeader(http.StatusNoContent)
		default:
			w.WriteHeader(http.StatusForbidden)
			const refusal = "<ErrorResponse><Error><Code>Bad</Code><Message>%s</Message></Error></ErrorResponse>"
			fmt.Fprintf(w, refusal, r.FormValue("WebIdentityToken"))
		}
	})
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", o.Endpoint)
	t.Setenv("AWS_ENDPOINT_URL_STS", o.Endpoint+"/sts")
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/archive")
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
	const process = `credential_process = echo '{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "s"}'`
	t.Setenv("AWS_CONFIG_FILE", file(t, "[profile tool]\n"+process))
	t.Setenv("AWS_PROFILE", "tool")
	want("process")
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
		"AWS_PROFILE":                        "missing",
		"AWS_SHARED_CREDENTIALS_FILE":        file(t, "[default]\ncredential_process = echo HIDDEN"),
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
		k.find = func() (aws.Credentials, error) {
			key := <-source
			if key == "" {
				return aws.Credentials{}, io.EOF
			}
			return aws.Credentials{AccessKeyID: key, SecretAccessKey: key, Expires: time.Now().Add(time.Hour)}, nil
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
