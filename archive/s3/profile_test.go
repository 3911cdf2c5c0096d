package s3

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// The cases use only commands that minio-go can run, so that library supplies the expected result.
func TestProfilesKeepThePrecedenceOfMinio(t *testing.T) {
	program := script(t, "tool", printArguments)
	expand := strings.NewReplacer(
		"RUN", "credential_process = "+program, "TOOL", program, "|", "\n",
		"ID", "aws_access_key_id", "SECRET", "aws_secret_access_key", "TOKEN", "aws_session_token",
	).Replace
	for _, c := range []struct{ profile, config, credentials string }{
		{"", "[default]|RUN a", "[default]|RUN b"},
		{"", "[default]|RUN a", "[default]|ID=i|SECRET=s|TOKEN=t"},
		{"", "[default]|ID=i|SECRET=s", "[default]|RUN a"},
		{"", "[default]|ID=i|SECRET=s|TOKEN=t", "[default]|ID=j|SECRET=z"},
		{"", "[default]|ID=i|SECRET=s", "[default]|ID=j|TOKEN=t"},
		{"", "[default]|ID=i|SECRET=s|RUN a", `[default]|ID=""|SECRET=`},
		{"", "[default]|RUN a", "[default]|ID=i"},
		{"", "[default]", "[default]|ID=i|RUN a"},
		{"", "", "[default]|ID=i|RUN a"},
		{"", "[default]|RUN a|sso_region=r", ""},
		{"", "[default]|RUN a|sso_role_name=r", "[default]|ID=i|SECRET=s"},
		{"", "[default]|RUN a", "[default]|credential_process="},
		{"", "[profile default]|RUN a|[default]|ID=i|SECRET=s", ""},
		{"", "[default]|ID=i|SECRET=s|[profile default]|RUN a", ""},
		{"", "[default]|RUN a", "broken"},
		{"", "[default]|RUN a # it's a comment", ""},
		{"", "[default]|RUN a;comment", ""},
		{"", `[default]|credential_process = "TOOL a b" # comment`, ""},
		{"", `[default]|RUN o'brien --json={"a":"b"} c\d $HOME ~ e= f == "g`, ""},
		{"", "[default]|RUN a \\| b", ""},
		{"p", "[p]|RUN a", "[profile p]|RUN b"},
		{"p", "[default]|RUN a|[profile p]|region=r", ""},
	} {
		t.Setenv("AWS_PROFILE", c.profile)
		t.Setenv("AWS_CONFIG_FILE", file(t, expand(c.config)))
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file(t, expand(c.credentials)))
		o := serve(t, nil)
		want, wantErr := ask(new(credentials.FileAWSCredentials), o, lookupTimeout)
		got, err := profileKeys(o, defaultTimeouts)
		if got.AccessKeyID == "" {
			got.SignerType = want.SignerType
		}
		if got != want || (err == nil) != (wantErr == nil) {
			t.Errorf("%+v: got %+v, %v, want %+v, %v", c, got, err, want, wantErr)
		}
	}
}

func TestAProcessWithoutArgumentsSignsRequestsFromEveryProfile(t *testing.T) {
	program := script(t, "tool", printArguments)
	for _, c := range []struct{ profile, file, section string }{
		{"", "config", "default"},
		{"", "credentials", "default"},
		{"mine", "config", "profile mine"},
		{"mine", "credentials", "mine"},
	} {
		home := t.TempDir()
		t.Setenv("HOME", home)
		t.Setenv("AWS_PROFILE", c.profile)
		must(t, os.Mkdir(filepath.Join(home, ".aws"), 0o700))
		text := "[" + c.section + "]\ncredential_process = " + program
		must(t, os.WriteFile(filepath.Join(home, ".aws", c.file), []byte(text), 0o600))
		b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(r.Header.Get("Authorization"), "=id/") || r.Header.Get("X-Amz-Security-Token") != "t" {
				t.Errorf("%+v: the header is %v", c, r.Header)
			}
			w.WriteHeader(http.StatusNoContent)
		}))
		must(t, b.Delete(t.Context(), "a"))
	}
}

// transportFunc answers requests without a network.
type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestSingleSignOnOverridesAProcess(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	cache := filepath.Join(home, ".aws", "sso", "cache")
	must(t, os.MkdirAll(cache, 0o700))
	const session, sha1OfSession = "a", "86f7e437faa5a7fce15d1ddcb9eaeaea377667b8"
	token := `{"accessToken": "t", "expiresAt": "2999-01-01T00:00:00Z", "region": "r"}`
	must(t, os.WriteFile(filepath.Join(cache, sha1OfSession+".json"), []byte(token), 0o600))
	useProcess(t, "false\nsso_role_name=r\nsso_account_id=1\nsso_session="+session)
	portal := transportFunc(func(*http.Request) (*http.Response, error) {
		body := strings.NewReader(`{"roleCredentials": {"accessKeyId": "portal", "secretAccessKey": "s"}}`)
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
	})
	if keys, err := findKeys(Options{Transport: portal}, defaultTimeouts); keys.AccessKeyID != "portal" {
		t.Errorf("the key is %q, %v", keys.AccessKeyID, err)
	}
}
