package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestVirtualHostIsSpelledLikeOtherSwitches(t *testing.T) {
	const place = "s3://logs/a?endpoint=https://s3.test&region=r"
	for parameters, want := range map[string]string{
		"":                            "",
		"&virtual-host=false":         "",
		"&virtual-host":               "&virtual-host=true",
		"&virtual-host=true":          "&virtual-host=true",
		"&virtual-host=True&grace=1d": "&virtual-host=true",
	} {
		if got, err := parseLocation(place + parameters); err != nil || fmt.Sprint(got.Bucket) != place+want {
			t.Errorf("%q: %v, %v", parameters, got.Bucket, err)
		}
	}
}

func TestWrongVirtualHostIsRefusedAndNotRepeated(t *testing.T) {
	for text, want := range map[string]string{
		"/hush?virtual-host":                               "virtual-host require s3://",
		"s3://hush?virtual-host=hush":                      "virtual-host must be true or false",
		"s3://hush?virtual-host&virtual-host":              "given twice",
		"s3://hush?virtual-host&endpoint=http://127.0.0.1": "IP address",
		"s3://hush?virtualhost":                            "region and virtual-host",
	} {
		_, err := parseLocation(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
