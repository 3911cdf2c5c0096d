package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/base/textfile"
)

// Given has the names that the operator has set: flags, and keys of the configuration file.
type Given []string

// GivenFlags returns the flags of a command line.
func GivenFlags(flags *pflag.FlagSet) (g Given) {
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Changed {
			g = append(g, flag.Name)
		}
	})
	return g
}

// Has reports whether the operator has set a flag, by its name or by a key of RocketMQ.
func (g Given) Has(flag string) bool {
	for _, r := range new(Settings).Table() {
		if r.Name == flag {
			return slices.ContainsFunc(r.allKeys(), func(k Key) bool { return slices.Contains(g, k.Name) })
		}
	}
	return slices.Contains(g, flag)
}

// File is a configuration file that has been applied.
type File struct {
	Given   Given    // by the file and the command line
	Unused  []string // the keys without effect, in the order of the file
	Notices []Notice
	// AsWritten has the settings that were raised to RocketMQ's reading of the file, with their values before that.
	AsWritten map[string]string
	// HasPassword is set if the file has one of passwordKeys.
	HasPassword bool
}

// passwordKeys are the keys of RocketMQ whose values have a password. This broker uses none of them.
var passwordKeys = []string{
	"initAuthenticationUser", "innerClientAuthenticationCredentials",
	"tls.server.keyPassword", "tls.client.keyPassword",
}

// source is a file and the command line that overrides it.
type source struct {
	all         Properties
	commandLine Given
	hasLease    bool
}

// decides reports whether RocketMQ's keys decide a setting: its flag is neither on the command line nor in the file.
func (in source) decides(flag string) bool {
	return !slices.Contains(in.commandLine, flag) && in.all.Get(flag) == ""
}

// ApplyFile sets all that a file names and the command line does not. flags has the command line and the rows of t,
// which is the table of s. A flag that the file sets counts as changed afterwards.
//
// Where the file is silent, RocketMQ's defaults apply for the directory, the name and the ports. NAMESRV_ADDR is the
// default of the name servers. [Settings.chooseHosts] has the default of the hosts.
func (s *Settings) ApplyFile(path string, t Table, flags *pflag.FlagSet) (File, error) {
	p, err := readFile(path)
	if err != nil {
		return File{}, err
	}
	in := source{all: p, commandLine: GivenFlags(flags)}
	f, err := s.applyProperties(p, t, flags)
	if err != nil {
		return File{}, fmt.Errorf("%s: %w", path, err)
	}
	if servers := strings.TrimSpace(os.Getenv("NAMESRV_ADDR")); servers != "" && !flags.Changed("namesrv") {
		if err := flags.Set("namesrv", servers); err != nil {
			return File{}, fmt.Errorf("NAMESRV_ADDR: %w", err)
		}
	}
	if err := s.checkOmissions(p, flags); err != nil {
		return File{}, fmt.Errorf("%s: %w", path, err)
	}
	s.chooseHosts(in, flags)
	in.hasLease = hasValue(flags.Lookup("lease")) || hasValue(flags.Lookup("self"))
	s.raiseToRocketMQ(in, &f)
	f.Notices = s.noticesOf(in, f)
	f.HasPassword = slices.ContainsFunc(passwordKeys, func(key string) bool { return p.Get(key) != "" })
	return f, nil
}

// raiseToRocketMQ changes the settings for which RocketMQ's reading of a file keeps more messages, or more copies.
func (s *Settings) raiseToRocketMQ(in source, f *File) {
	if s.lacksDeletionLimit(f.Given) {
		s.Retention.DeleteAbove = 0
	}
	written := *s
	s.keepAsRocketMQ(in)
	isElected := in.hasLease && in.decides("in-sync") && strings.EqualFold(in.all.Get("enableControllerMode"), "true")
	if isElected {
		s.waitAsController(in.all)
	}
	f.Unused = slices.DeleteFunc(f.Unused, func(key string) bool {
		return key == minCopiesKey && isElected ||
			key == hourKey && in.decides("retention") && deletionHoursOf(in.all) != someHours
	})
	f.AsWritten = map[string]string{}
	for _, change := range written.Changes(s) {
		name, value, _ := strings.Cut(change, "=")
		f.AsWritten[name] = value
	}
}

func readFile(path string) (Properties, error) {
	data, err := textfile.Read(path, maxText)
	if err != nil {
		return nil, err
	}
	p, err := Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return p, nil
}

func (s *Settings) applyProperties(all Properties, t Table, flags *pflag.FlagSet) (f File, err error) {
	p := slices.Clone(all)
	f.Given = GivenFlags(flags)
	hasID := flags.Changed("broker-id")
	for _, r := range t {
		found, err := r.applyUnlessChanged(&p, flags)
		if err != nil {
			return f, err
		}
		f.Given = append(f.Given, found...)
	}
	found, err := applyFlags(&p, flags)
	if err != nil {
		return f, err
	}
	f.Given = append(f.Given, found...)
	if !hasID && !flags.Changed("lease") && !flags.Changed("self") {
		if err := s.checkRole(all.Get(roleKey)); err != nil {
			return f, err
		}
	}
	for _, rest := range p {
		if !s.derivedKeys().contains(rest) && !s.isOwnLog(rest) {
			f.Unused = append(f.Unused, rest.Key)
		}
	}
	return f, nil
}

// applyUnlessChanged is apply for a file. If the flag of the setting was given, it only removes the properties.
func (r Setting) applyUnlessChanged(p *Properties, flags *pflag.FlagSet) ([]string, error) {
	flag := flags.Lookup(r.Name)
	if flag.Changed || r.opposite != nil && flags.Changed(r.opposite.Name) {
		for _, k := range r.allKeys() {
			p.take(k.Name)
		}
		return nil, nil
	}
	var noDefault error
	if r.inherit != nil {
		noDefault = r.inherit()
	}
	found, err := r.apply(p)
	if flag.Changed = len(found) > 0; err == nil && !flag.Changed && noDefault != nil {
		err = fmt.Errorf("set %s: %w", r.Keys[0].Name, noDefault)
	}
	return found, err
}

// applyFlags sets the flags outside of the table, and removes their properties. It returns the names of these flags.
func applyFlags(p *Properties, flags *pflag.FlagSet) (found []string, err error) {
	var faults []error
	apply := func(key string, flag *pflag.Flag) {
		// RocketMQ writes a setting without a value if it is not set. Empty peers would make a broker run alone.
		if value, ok := p.take(key); (value != "" || ok && key == "peers") && !flag.Changed {
			if err := flag.Value.Set(value); err != nil {
				faults = append(faults, fmt.Errorf("%s: %w", key, plainError(err, value)))
			}
			flag.Changed, found = true, append(found, flag.Name)
		}
	}
	flags.VisitAll(func(flag *pflag.Flag) {
		if SubjectOf(flag) != "" && flag.Name != FileFlag {
			apply(flag.Name, flag)
		}
	})
	for _, k := range flagKeys {
		if flag := flags.Lookup(k.flag); flag != nil {
			apply(k.key, flag)
		}
	}
	return found, errors.Join(faults...)
}

// FileFlag is the flag that names the configuration file.
const FileFlag = "config"
