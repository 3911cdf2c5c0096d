package s3

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestURLsAreParsedAndPrinted(t *testing.T) {
	for text, want := range map[string]Options{
		"s3://bucket":            {Bucket: "bucket"},
		"s3://bucket/a/b%20%40/": {Bucket: "bucket", Prefix: "a/b @"},
		"s3://bucket/a?region=r&endpoint=http://[::1]:8333": {
			Bucket: "bucket", Prefix: "a", Endpoint: "http://[::1]:8333", Region: "r",
		},
		"s3://Bucket?virtual-host=false&endpoint=http://[::1]": {Bucket: "Bucket", Endpoint: "http://[::1]"},
		"s3://a.b?virtual-host=true&endpoint=https://s3.test": {
			Bucket: "a.b", Endpoint: "https://s3.test", VirtualHost: true,
		},
	} {
		for _, text := range []string{text, want.String()} {
			if got, err := ParseURL(text); err != nil || got != want {
				t.Errorf("%s gave %v, %v", text, got, err)
			}
		}
	}
}

func TestBadURLsAreRefusedWithoutAnEcho(t *testing.T) {
	for _, rest := range []string{
		"", "b", "id:HIDDEN@bucket", "HIDDEN:1/HIDDEN@bucket", "id:HIDDEN", "bucket:9000/a", "bucket/a/../b",
		"bucket/a//b", "bucket/%1b", "bucket#HIDDEN", "bucket?secret=HIDDEN", "bucket?HIDDEN", "bucket?endpoint=",
		"bucket?region=a&region=b", "bucket?region=a;HIDDEN", "bucket?region=HIDDEN/", "bucket?endpoint=localhost:1",
		"bucket?endpoint=http://id:HIDDEN%40localhost", "bucket?endpoint=http://localhost/HIDDEN",
		"bucket?virtual-host", "bucket?virtual-host=HIDDEN", "bucket?virtual-host=true&virtual-host=true",
		"HIDDEN?virtual-host=true", "bucket?virtual-host=true&endpoint=http://127.0.0.1:8333",
		"bucket?virtual-host=true&endpoint=https://[::1]",
	} {
		_, err := ParseURL("s3://" + rest)
		if err == nil {
			t.Fatalf("s3://%s was accepted", rest)
		}
		wantHarmless(t, err.Error())
	}
}

func TestCredentialsAreNeverPrinted(t *testing.T) {
	o := withKeys(serve(t, nil))
	half, userinfo := o, o
	half.AccessKey, userinfo.Endpoint = "", "http://id:HIDDEN@localhost"
	for _, value := range []fmt.Stringer{o, &o, half, userinfo, open(t, o)} {
		var log strings.Builder
		slog.New(slog.NewJSONHandler(&log, nil)).Info("", "value", value)
		wantHarmless(t, strings.TrimSpace(log.String()))
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%d"} {
			wantHarmless(t, fmt.Sprintf(verb, value))
		}
	}
	text, err := json.Marshal(o)
	must(t, err)
	wantHarmless(t, string(text))
}
