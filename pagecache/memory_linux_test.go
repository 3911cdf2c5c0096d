package pagecache

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const noLimitV1 = "9223372036854771712" // 2^63 rounded down to a page

func TestCgroupLimits(t *testing.T) {
	const v1, v2 = "sys/fs/cgroup/memory/", "sys/fs/cgroup/"
	for name, c := range map[string]struct {
		own    string
		files  map[string]string
		limit  int64 // MiB; the host has 1000
		group  string
		used   int64
		failed string
	}{
		"v2, own group": {"0::/a/b\n", map[string]string{v2 + "a/b/memory.max": "104857600\n", v2 + "a/b/memory.high": "max\n", v2 + "a/memory.max": "max\n",
			v2 + "a/b/memory.current": "4096\n", v2 + "a/b/memory.stat": "anon 1\nactive_file 1000\ninactive_file 96\n"}, 100, "cgroup v2 /a/b", 4096, ""},
		"v2, ancestor":                {"0::/a/b/c\n", map[string]string{v2 + "a/b/memory.max": "209715200", v2 + "a/memory.max": "104857600"}, 100, "cgroup v2 /a", -1, ""},
		"v2, high":                    {"0::/a\n", map[string]string{v2 + "a/memory.max": "209715200", v2 + "a/memory.high": "104857600"}, 100, "cgroup v2 /a", -1, ""},
		"v2, container":               {"0::/\n", map[string]string{v2 + "memory.max": "104857600"}, 100, "cgroup v2 /", -1, ""},
		"v2, container with a path":   {"0::/pods/1\n", map[string]string{v2 + "memory.max": "104857600"}, 100, "cgroup v2 /", -1, ""},
		"v2, outside the namespace":   {"0::/../x\n", map[string]string{v2 + "x/memory.max": "104857600"}, 100, "cgroup v2 /x", -1, ""},
		"v2, above RAM":               {"0::/a\n", map[string]string{v2 + "a/memory.max": "1048576001"}, 1000, "", 0, ""},
		"v2, invalid":                 {"0::/a\n", map[string]string{v2 + "a/memory.max": "lots"}, 1000, "", 0, "lots"},
		"v1, own group":               {"5:cpu:/x\n4:memory:/a\n0::/y\n", map[string]string{v1 + "a/memory.limit_in_bytes": "104857600", v1 + "memory.limit_in_bytes": noLimitV1}, 100, "cgroup v1 /a", -1, ""},
		"v1, container with a path":   {"4:memory:/docker/1\n", map[string]string{v1 + "memory.limit_in_bytes": "104857600"}, 100, "cgroup v1 /", -1, ""},
		"v1, no limit of old kernels": {"4:memory:/a\n", map[string]string{v1 + "a/memory.limit_in_bytes": "18446744073709551615"}, 1000, "", 0, ""},
		"v1, hidden parent": {"4:memory:/pod/1\n", map[string]string{
			v1 + "memory.limit_in_bytes": "209715200",
			v1 + "memory.usage_in_bytes": "4096",
			v1 + "memory.stat":           "cache 1\nhierarchical_memory_limit 104857600\n",
		}, 100, "cgroup v1 /", 4096, ""},
		"v1, visible parent": {"4:memory:/a/b\n", map[string]string{v1 + "a/memory.limit_in_bytes": "104857600",
			v1 + "a/b/memory.stat": "hierarchical_memory_limit 104857600\n"}, 100, "cgroup v1 /a", -1, ""},
		"no cgroups": {"", nil, 1000, "", 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for file, text := range c.files {
				must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, file)), 0o755))
				must(t, os.WriteFile(filepath.Join(root, file), []byte(text), 0o600))
			}
			must(t, os.MkdirAll(filepath.Join(root, "proc/self"), 0o755))
			must(t, os.WriteFile(filepath.Join(root, "proc/self/cgroup"), []byte(c.own), 0o600))
			m := Memory{RAM: 1000 << 20, Limit: 1000 << 20}
			err := m.readCgroups(root)
			if m.Limit != c.limit<<20 || m.Group != c.group || m.Used != c.used {
				t.Errorf("%+v", m)
			}
			if (err != nil) != (c.failed != "") || err != nil && !strings.Contains(err.Error(), c.failed) {
				t.Error(err)
			}
			if name == "v2, own group" && m.Cache != 1096 {
				t.Errorf("%d bytes of page cache", m.Cache)
			}
		})
	}
}

func TestMeminfoShowsTheLimitOfAContainer(t *testing.T) {
	const (
		cache     = "Active(file): 1024 kB\nInactive(file): 2048 kB\n"
		container = "MemTotal: 524288 kB\nMemFree: 409600 kB\n" + cache
	)
	host := Memory{RAM: 1000 << 20, Limit: 1000 << 20, Used: 700 << 20, Cache: -1}
	group := func(limit int64) Memory {
		return Memory{RAM: host.RAM, Limit: limit << 20, Group: "cgroup v2 /a", Used: 9 << 20, Cache: 8 << 20}
	}
	const (
		ofContainer = "512 MiB of 1000 MiB (container), 112 MiB used, 3 MiB of it page cache"
		ofHost      = "1000 MiB (RAM), 700 MiB used"
		ofGroup     = " MiB of 1000 MiB (cgroup v2 /a), 9 MiB used, 8 MiB of it page cache"
	)
	for name, c := range map[string]struct {
		before     Memory
		text, want string
		fails      bool
	}{
		"host":                {host, "MemTotal: 1024000 kB\n" + cache, ofHost + ", 3 MiB of it page cache", false},
		"hidden cgroup":       {host, container, ofContainer, false},
		"larger cgroup":       {group(600), container, ofContainer, false},
		"the same cgroup":     {group(512), container, "512" + ofGroup, false},
		"smaller cgroup":      {group(100), container, "100" + ofGroup, false},
		"only a total":        {group(600), "MemTotal: 524288 kB\n", "512 MiB of 1000 MiB (container)", false},
		"too much free":       {host, "MemTotal: 1024 kB\nMemFree: 2048 kB\n", "1 MiB of 1000 MiB (container)", false},
		"more than the host":  {host, "MemTotal: 2048000 kB\n", ofHost, false},
		"empty":               {host, "", ofHost, true},
		"zero":                {host, "MemTotal: 0 kB\n", ofHost, true},
		"negative":            {host, "MemTotal: -1 kB\n", ofHost, true},
		"no number":           {host, "MemTotal: lots kB\n", ofHost, true},
		"overflows to 512 kB": {host, "MemTotal: 18014398509482496 kB\n", ofHost, true},
	} {
		file := filepath.Join(t.TempDir(), "meminfo")
		must(t, os.WriteFile(file, []byte(c.text), 0o600))
		m := c.before
		if err := m.readMeminfo(file); m.String() != c.want || (err != nil) != c.fails {
			t.Errorf("%s: %v, %v; want %s", name, m, err, c.want)
		}
	}
	m := host
	if err := m.readMeminfo(filepath.Join(t.TempDir(), "missing")); err != nil || m != host {
		t.Errorf("a missing file: %v, %v", m, err)
	}
	if err := m.readMeminfo(t.TempDir()); err == nil || m != host {
		t.Errorf("an unreadable file: %v, %v", m, err)
	}
}

func TestSumFields(t *testing.T) {
	file := filepath.Join(t.TempDir(), "stat")
	must(t, os.WriteFile(file, []byte("a 1\nb: 2 kB\nc x\nab 7\n"), 0o600))
	for names, want := range map[string]int64{"a": 1, "a b:": 2049, "a missing": -1, "c": -1, "b": -1} {
		if n := sumFields(file, strings.Fields(names)...); n != want {
			t.Errorf("%s: %d, want %d", names, n, want)
		}
	}
	if n := sumFields(file+"x", "a"); n != -1 {
		t.Error(n)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
