package typed_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"pgregory.net/rapid"

	"github.com/warmlog/warmlog/internal/broker/typed"
)

const day = 24 * time.Hour

func accepts[T comparable](t *testing.T, parse func(string) (T, error), cases map[string]T) {
	t.Helper()
	for text, want := range cases {
		if got, err := parse(text); err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
}

func refuses[T any](t *testing.T, parse func(string) (T, error), reason string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if got, err := parse(text); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, reason)
		}
	}
}

// The manual and the help show these spellings, so command lines and files depend on their values.
func TestDocumentedSpellingsKeepTheirValues(t *testing.T) {
	accepts(t, typed.ParseSize, map[string]int64{
		"0": 0, "4096": 4096, "1000000": 1_000_000, "64k": 64 << 10, "1KiB": 1 << 10, "4MiB": 4 << 20,
		"512MB": 512 << 20, "512MiB": 512 << 20, "1GiB": 1 << 30, "1.5GiB": 3 << 29, "1.5G": 3 << 29, "20G": 20 << 30,
		"100g": 100 << 30,
	})
	accepts(t, typed.ParseRate, map[string]int64{"0": 0, "50MB": 50 << 20, "50MB/s": 50 << 20, "1.5GiB/s": 3 << 29})
	accepts(t, typed.ParseDuration, map[string]time.Duration{
		"0": 0, "500ms": 500 * time.Millisecond, "30s": 30 * time.Second, "80s": 80 * time.Second,
		"5m": 5 * time.Minute, "12h": 12 * time.Hour, "1d": day, "3d": 3 * day, "1d12h": 36 * time.Hour,
		"90d": 90 * day, "180d": 180 * day,
	})
}

// A broker saves a changed setting in the form of Flag.String.
func TestSavedValuesComeBackExactly(t *testing.T) {
	accepts(t, typed.ParseDuration, map[string]time.Duration{
		"0s": 0, "720h0m0s": 30 * day, "1.5s": 1500 * time.Millisecond, "1.001µs": 1001,
		"2562047h47m16.854775807s": math.MaxInt64,
	})
	accepts(t, typed.ParseSize, map[string]int64{"9007199254740993": 1<<53 + 1, "9223372036854775807": math.MaxInt64})
	rapid.Check(t, func(r *rapid.T) {
		want := time.Duration(rapid.Int64().Draw(r, "n"))
		if d, err := typed.ParseDuration(typed.Duration(new(time.Duration), want).String()); err != nil || d != want {
			r.Errorf("duration %d came back as %d, %v", want, d, err)
		}
	})
}

func TestSizesHaveUnits(t *testing.T) {
	accepts(t, typed.ParseSize, map[string]int64{
		"0": 0, "-1": -1, "65536": 65536, "0x1b": 27, "010": 8, "1_000": 1000, " 7 ": 7, "7B": 7, "7 bytes": 7,
		"4g": 4 << 30, "1GiB": 1 << 30, "512 MB": 512 << 20, "1.5G": 3 << 29, "64Ki": 64 << 10, "2tb": 2 << 40,
		"010k": 10 << 10, ".5k": 512, "1.1k": 1126, "7E": 7 << 60, "9007199254740993B": 1<<53 + 1,
	})
	refuses(t, typed.ParseSize, "not a size", "", "g", "1.5", "1.5B", "1,5G", "1,024", "-1k", "1e3", "4x", "1g1m",
		"NaN", "Inf", "nan k", "inf k")
	refuses(t, typed.ParseSize, "too large", "8E", "9223372036854775808", "99999999999999999999k")
}

func TestRatesAreSizes(t *testing.T) {
	accepts(t, typed.ParseRate, map[string]int64{
		"0": 0, "0MB/s": 0, "4096": 4096, "50MB": 50 << 20, "50MiB/s": 50 << 20, " 1.5 G/S ": 3 << 29,
	})
	refuses(t, typed.ParseRate, "not a rate", "", "/s", "-1", "fast", "50MB/h", "1/s/s", "50Mbit/s", "8E", "0.0001k")
}

func TestDurationsHaveDays(t *testing.T) {
	accepts(t, typed.ParseDuration, map[string]time.Duration{
		"0": 0, "-1s": -time.Second, "1h30m": 90 * time.Minute, "3d": 3 * day, "1d12h": 36 * time.Hour,
		"1.5h": 90 * time.Minute, " 2w ": 14 * day, "106751d": 106751 * day,
	})
	refuses(t, typed.ParseDuration, "not a duration", "", "-", "72", "d", "1M", "1y", "1d12", "1,5d", "1d-1h", "1.5d",
		"-1d", "72H", "2 weeks", "1m1d", "NaN", "Infh")
	refuses(t, typed.ParseDuration, "up to 290 years", "106752d", "106751d24h", "99999999999h")
}

func TestFormatsAreShortAndExact(t *testing.T) {
	got := []string{
		typed.FormatSize(512 << 20), typed.FormatSize(6_000_000), typed.FormatDuration(3 * day),
		typed.FormatDuration(day + 90*time.Second),
	}
	if want := []string{"512MiB", "6000000", "3d", "1d1m30s"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	rapid.Check(t, func(r *rapid.T) {
		n := rapid.Int64Range(math.MinInt64, math.MaxInt64).Draw(r, "n") << rapid.IntRange(0, 62).Draw(r, "shift")
		if size, err := typed.ParseSize(typed.FormatSize(n)); err != nil || size != n {
			r.Errorf("size %d came back as %d, %v", n, size, err)
		}
	})
}

func TestListsOfAddresses(t *testing.T) {
	parse := func(text string) (string, error) {
		list, err := typed.ParseAddresses(text)
		return strings.Join(list, "|"), err
	}
	accepts(t, parse, map[string]string{
		"": "", " ; ": "", "a:1; b:2;": "a:1|b:2", "a:1,b:2 a:1": "a:1|b:2", "[::1]:1；:2": "[::1]:1|:2",
		`"a:1","b:2"`: "a:1|b:2",
	})
	refuses(t, parse, "HOST:PORT", "a", "a:", "a:0", "a:65536", "a:1;b", "::1:1", "http://a:1", "a/b:1", "\ufeffa:1",
		"amesrv=a:1")
}

func TestFlagsReplaceThoseOfPflag(t *testing.T) {
	var (
		size            int64
		small           int32
		age             time.Duration
		levels          = []time.Duration{time.Hour}
		replicas, names []string
	)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Var(typed.Size(&size, 1<<20), "size", "")
	flags.Var(typed.Size(&small, 0), "small", "")
	flags.Var(typed.Duration(&age, day), "age", "")
	flags.Var(typed.Durations(&levels), "levels", "")
	flags.Var(typed.Addresses(&replicas), "replica", "")
	flags.Var(typed.NameServers(&names), "namesrv", "")
	if err := flags.Set("small", "2g"); err == nil {
		t.Error("an int32 took 2g")
	}
	err := flags.Parse([]string{
		"--size=4g", "--levels=1s 1m", "--levels=1d", "--replica=a:1;b:2", "--replica=a:1,c:3",
		"--namesrv=a:1", "--namesrv=b:2;",
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"size": "int64 4294967296 4GiB", "small": "int32 0 ", "age": "duration 24h0m0s 1d",
		"levels": "durationSlice [1s,1m0s,24h0m0s] 1s,1m,1d", "replica": "stringSlice [a:1,b:2,c:3] a:1,b:2,c:3",
		"namesrv": "string a:1;b:2 a:1;b:2",
	} {
		f := flags.Lookup(name).Value.(*typed.Flag)
		if got := f.Type() + " " + f.String() + " " + f.Readable(); got != want {
			t.Errorf("--%s is %q, want %q", name, got, want)
		}
	}
}
