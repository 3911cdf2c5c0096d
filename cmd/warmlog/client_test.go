package main

import (
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestBrokerAddressMayLackHostOrPort(t *testing.T) {
	for text, want := range map[string]string{
		"mq-1": "mq-1:10911", " mq.example: ": "mq.example:10911", "192.0.2.1": "192.0.2.1:10911", "mq:7": "mq:7",
		"10921": "127.0.0.1:10921", ":10921": "127.0.0.1:10921",
		"::1": "[::1]:10911", "[::1]": "[::1]:10911", "[::1]:7": "[::1]:7", "fe80::1%eth0": "[fe80::1%eth0]:10911",
		"": "", ":": "", "[]": "", "0": "", "65536": "", "mq:0": "", "a,b": "", "a:1:2": "", "./store": "",
		"tcp://mq": "", "tcp://mq:1": "", "[mq": "",
	} {
		got, err := parseBrokerAddress(text)
		if got != want || (err != nil) != (want == "") || err != nil && !strings.Contains(err.Error(), "--broker") {
			t.Errorf("%q is %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestOnlySmallNumbersAreImplausibleTimes(t *testing.T) {
	for text, want := range map[string]bool{
		"0": true, "now": true, "2h ago": true, "1970-01-02": true, "1999-12-31 23:00": true, "20240531": true,
		"20240531143000": true, "1700000000": true, "1700000000000": true,
		"1": false, "5000": false, "0x10": false, "240531": false, "20240532": false, "202405311430": false,
		"999999999999": false, "-1": false, "2999-01-01": false, "1700000000000000": false,
	} {
		at, err := typed.ParseTime(text, time.Now())
		storetest.Must(t, err)
		if err := checkTimeOfChange("to", at, "", ""); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}
