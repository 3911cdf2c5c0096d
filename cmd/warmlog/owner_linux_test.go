package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var service, otherService = fsutil.Owner{User: 61234, Group: 61235}, fsutil.Owner{User: 61236, Group: 61237}

// give changes the owner of all files in a directory, and returns it.
func give(t *testing.T, dir string, to fsutil.Owner) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	storetest.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		return os.Lchown(path, to.User, to.Group)
	}))
	return dir
}

// wantOwner checks the owner of all files in a directory, except for those with some names.
func wantOwner(t *testing.T, dir string, want fsutil.Owner, except ...string) {
	t.Helper()
	storetest.Must(t, checkOwner(dir, want, except...))
}

// checkOwner returns the error of wantOwner.
func checkOwner(dir string, want fsutil.Owner, except ...string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil && (fsutil.OwnerOf(info) == want) == slices.Contains(except, e.Name()) {
			return fmt.Errorf("%s belongs to %v, and the directory should to %v", path, fsutil.OwnerOf(info), want)
		}
		return err
	})
}

// storeOf returns a closed store with several segments.
func storeOf(t *testing.T, owner fsutil.Owner) string {
	t.Helper()
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 500)
	storetest.Must(t, s.Close())
	return give(t, dir, owner)
}

func TestCommandsOfRootKeepTheOwnerOfTheStore(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, dir string){
		"repair": func(t *testing.T, dir string) {
			queue := filepath.Join(layout.Store(dir).ConsumeQueue(), "orders", "0", layout.FileName(0))
			storetest.WriteAt(t, queue, 40, []byte("not a queue entry..."))
			good(t, "repair", dir)
		},
		"verify": func(t *testing.T, dir string) { // saves its findings
			storetest.WriteAt(t, filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0)), 100, []byte("rot"))
			start(t, "verify", dir).exit(exitFailed)
		},
		"trim": func(t *testing.T, dir string) { good(t, "trim", dir, "--topic", "orders", "--below", "290") },
		"append": func(t *testing.T, dir string) {
			in := strings.Repeat("a line\n", 1000)
			if _, errOut, code := toolWith(t, in, "append", dir, "--topic", "new"); code != exitGood {
				t.Fatal(errOut)
			}
		},
		"killed broker": func(t *testing.T, dir string) {
			p, address := startBroker(t, "--dir", dir)
			create := brokertest.CreateTopic("new", 1)
			brokertest.Succeed(t, dial(t, address), create)
			p.kill()
		},
		"name service": func(t *testing.T, dir string) {
			p, address := startNames(t, "--dir", dir)
			brokertest.Succeed(t, dial(t, address), orderTemplateTopic())
			p.stop()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := storeOf(t, service)
			run(t, dir)
			wantOwner(t, dir, service)
		})
	}
}

// withCapabilities leaves root only some capabilities, as a container does.
func withCapabilities(list string) func(*process) {
	return func(p *process) {
		setpriv, err := exec.LookPath("setpriv")
		flags := []string{"--inh-caps=-all", "--bounding-set=-all" + list}
		if err != nil || exec.Command(setpriv, slices.Concat(flags, []string{"true"})...).Run() != nil {
			p.t.Skip("needs setpriv in PATH")
		}
		p.Args = slices.Concat([]string{setpriv}, flags, p.Args)
		p.Path = setpriv
	}
}

// inNamespace runs root in a user namespace that has one more user and group.
func inNamespace(other fsutil.Owner) func(*process) {
	ids := func(id int) []syscall.SysProcIDMap {
		return []syscall.SysProcIDMap{{Size: 1}, {ContainerID: id, HostID: id, Size: 1}}
	}
	return func(p *process) {
		probe := exec.Command("true")
		probe.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids(other.User), GidMappings: ids(other.Group),
		}
		if err := probe.Run(); err != nil {
			p.t.Skip("needs user namespaces:", err)
		}
		p.SysProcAttr = probe.SysProcAttr
	}
}

func TestRootGivesAwayOnlyFilesThatItCanStillUse(t *testing.T) {
	root, nobody := fsutil.Owner{}, fsutil.Owner{User: 65534, Group: 65534}
	for name, c := range map[string]struct {
		limit func(*process)
		want  fsutil.Owner
	}{
		"no capability":           {withCapabilities(""), root},
		"chown":                   {withCapabilities(",+chown"), root},
		"no override":             {withCapabilities(",+chown,+fowner,+dac_read_search"), root},
		"no fowner":               {withCapabilities(",+chown,+dac_override"), root},
		"no chown":                {withCapabilities(",+dac_override,+fowner"), root},
		"all three":               {withCapabilities(",+chown,+dac_override,+fowner"), service},
		"mapped owner":            {inNamespace(service), service},
		"unmapped owner":          {inNamespace(otherService), root},
		"unmapped owner's group":  {inNamespace(fsutil.Owner{User: service.User, Group: otherService.Group}), root},
		"unmapped, beside nobody": {inNamespace(nobody), root},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, backup := give(t, t.TempDir(), service), filepath.Join(t.TempDir(), "copy")
			storetest.Must(t, os.Chmod(dir, 0o777|fs.ModeSticky))
			run := func(in string, args ...string) {
				p := prepare(t, args...)
				c.limit(p)
				p.Stdin = strings.NewReader(in)
				if err := p.Run(); err != nil {
					t.Fatalf("%s: %v: %s", args[0], err, p.err)
				}
			}
			for range 2 {
				run(strings.Repeat("a line\n", 1000), "append", dir, "--topic", "orders", "--segment-size", "64KiB")
				run("", "backup", dir, backup)
			}
			run("", "trim", dir, "--topic", "orders", "--below", "1500")
			storetest.Must(t, os.Chown(dir, c.want.User, c.want.Group)) // only the new files count
			wantOwner(t, dir, c.want)
			wantOwner(t, backup, c.want)
		})
	}
}

func TestReplicationOfRootKeepsTheOwnersOfBothStores(t *testing.T) {
	t.Parallel()
	from, to := give(t, t.TempDir(), service), give(t, t.TempDir(), otherService)
	master := startMaster(t, from)
	slave := startSlave(t, to, master)
	slave.has(master.fill(1000))
	slave.kill()
	master.stop()
	wantOwner(t, from, service)
	wantOwner(t, to, otherService)
}

func TestBackupOfRootBelongsToItsUser(t *testing.T) {
	var root fsutil.Owner
	missing := func(t *testing.T) string { return filepath.Join(t.TempDir(), "copy") }
	mountPoint := func(t *testing.T) string { return disktest.Tmpfs.New(t, 64) }
	ofOther := func(t *testing.T) string { return give(t, t.TempDir(), otherService) }
	for name, c := range map[string]struct {
		target       func(*testing.T) string
		source, want fsutil.Owner
	}{
		"new directory":           {missing, service, service},
		"empty mount point":       {mountPoint, service, service},
		"directory of a user":     {ofOther, service, otherService},
		"restore from root's one": {ofOther, root, otherService},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, to := storeOf(t, c.source), c.target(t)
			for range 2 {
				good(t, "backup", dir, to)
				wantOwner(t, to, c.want)
				wantOwner(t, dir, c.source) // a hard link shares the owner
			}
		})
	}
}

func TestBackupOfRootStaysWithRoot(t *testing.T) {
	t.Parallel()
	dir, to := storeOf(t, service), filepath.Join(t.TempDir(), "copy")
	good(t, "backup", dir, to)
	storetest.Must(t, os.Chown(to, 0, 0))
	good(t, "backup", dir, to)
	if owner, ok := fsutil.Foreign(layout.Store(to).State()); ok {
		t.Errorf("the backup has gone to %v", owner)
	}
}

func TestBackupOfRootDisclosesNoLinkedFile(t *testing.T) {
	t.Parallel()
	dir, to := storeOf(t, service), filepath.Join(t.TempDir(), "copy")
	secret := filepath.Join(t.TempDir(), "secret")
	storetest.Must(t, os.WriteFile(secret, []byte("of root"), 0o600))
	storetest.Must(t, os.Symlink(secret, filepath.Join(dir, "link")))
	good(t, "backup", dir, to)
	wantOwner(t, to, service, "link")
}
