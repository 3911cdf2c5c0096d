package interop

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

var (
	commandBlock = regexp.MustCompile(`(?m)(^ {4,}(export|warmlog|mqadmin) .*\n)+`)
	continuation = regexp.MustCompile(`\\\n +`) // of a long command
	localAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)
)

// The super user of all servers of a page.
const adminName, adminPassword = "admin", "a-long-password"

// page runs the commands of a page of the manual. They get free ports, a temporary directory, and access control.
type page struct {
	testing.TB
	blocks     []string          // of commands, as the page has them
	isUsed     map[string]bool   // by block
	addresses  map[string]string // by those of the page
	variables  map[string]string
	servers    map[string]*node // by their directory in the page
	dir        string           // replaces /tmp
	serveFlags []string
}

// openPage reads a page. Its brokers get serveFlags in addition.
func openPage(t testing.TB, path string, serveFlags ...string) *page {
	text, err := os.ReadFile(path)
	must(t, err)
	text = continuation.ReplaceAll(text, nil)
	p := &page{
		TB: t, blocks: commandBlock.FindAllString(string(text), -1), dir: t.TempDir(), serveFlags: serveFlags,
		isUsed: map[string]bool{}, addresses: map[string]string{}, variables: map[string]string{},
		servers: map[string]*node{},
	}
	must(t, os.WriteFile(p.dir+"/admin", []byte(adminName+":"+adminPassword), 0o600))
	return p
}

// address returns the replacement of an address of the page.
func (p *page) address(ofPage string) string {
	if p.addresses[ofPage] == "" {
		p.addresses[ofPage] = local(ports(p))
	}
	return p.addresses[ofPage]
}

// run runs the one block of commands that has a text, and returns their output. Pairs of words are replaced first.
func (p *page) run(text string, replacements ...string) (output string) {
	p.Helper()
	found := slices.DeleteFunc(slices.Clone(p.blocks), func(b string) bool { return !strings.Contains(b, text) })
	if len(found) != 1 {
		p.Fatalf("%d blocks of commands have %q", len(found), text)
	}
	p.isUsed[found[0]] = true
	for line := range strings.Lines(strings.NewReplacer(replacements...).Replace(found[0])) {
		output += p.command(line)
	}
	return output
}

// checkAllHaveRun fails the test for each block that run has not got.
func (p *page) checkAllHaveRun() {
	for _, block := range p.blocks {
		if !p.isUsed[block] {
			p.Errorf("these commands have not run:\n%s", block)
		}
	}
}

// command runs a line whose words have no spaces, and returns its output. Servers keep running.
func (p *page) command(line string) string {
	p.Helper()
	line = strings.NewReplacer(`'`, "", `"`, "").Replace(line)
	ofPage := strings.Fields(line)
	line = localAddress.ReplaceAllStringFunc(strings.ReplaceAll(line, "/tmp", p.dir), p.address)
	words := strings.Fields(os.Expand(line, func(name string) string { return p.variables[name] }))
	switch {
	case words[0] == "export":
		name, value, _ := strings.Cut(words[1], "=")
		p.variables[name] = value
	case words[0] == "mqadmin":
		return p.mqadmin(words[1:])
	case words[1] == "nameservice":
		p.servers[flagValue(ofPage, "--dir")] = p.start(words[1:], "127.0.0.1:9876")
	case words[1] == "serve":
		p.servers[flagValue(ofPage, "--dir")] = p.start(append(words[1:], p.serveFlags...), "127.0.0.1:10911")
	default:
		if slices.Contains(words, "--broker") {
			words = append(words, "--admin-file", p.dir+"/admin", "--timeout", "3m")
		}
		output, err := exec.Command(toolPath(p), words[1:]...).CombinedOutput()
		if err != nil {
			p.Fatalf("%s: %v\n%s", line, err, output)
		}
		return string(output)
	}
	return ""
}

// mqadmin repeats a command until it succeeds: a new master waits for its slave, and a busy machine causes timeouts.
func (p *page) mqadmin(words []string) string {
	p.Helper()
	words = append([]string{"signedAdmin", adminName, adminPassword, p.variables["NAMESRV_ADDR"]}, words...)
	return waitfor.State(p, "mqadmin "+strings.Join(words[4:], " "), func() (string, bool) {
		output := java(p, words...)
		return output, !strings.Contains(output, "Exception") && !strings.Contains(output, "usage:")
	})
}

func (p *page) start(words []string, defaultAddress string) *node {
	p.Helper()
	if flagValue(words, "--listen") == "" {
		words = append(words, "--listen", p.address(defaultAddress))
	}
	n := &node{TB: p, address: flagValue(words, "--listen"), flags: words}
	n.start("--until-eof", "--admin-file", p.dir+"/admin")
	return n
}

func flagValue(words []string, flag string) string {
	if i := slices.Index(words, flag); i >= 0 {
		return words[i+1]
	}
	return ""
}
