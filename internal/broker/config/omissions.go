package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// omission describes keys of RocketMQ that this broker cannot honour, and must not pass over: messages or protection
// would be lost.
type omission struct {
	keys []string
	when string // the values that are refused, for the manual
	is   func(s *Settings, p Property) bool
	why  string
	// unless has the flags that replace the keys, or with which the operator accepts their loss. One is enough.
	unless []string
}

// isOn is true for all but a clear "false", so that a typing error does not switch protection off.
func isOn(_ *Settings, p Property) bool { return !strings.EqualFold(p.Value, "false") }

func isSet(*Settings, Property) bool { return true }

func omissions() []omission {
	return []omission{
		{
			keys: []string{"aclEnable", "authenticationEnabled", "authorizationEnabled"}, when: "true", is: isOn,
			why:    "RocketMQ's users are not read, so all clients would be admitted",
			unless: []string{"admin-file", "allow-unsigned"},
		},
		{
			keys: []string{"useTLS", "tls.enable"}, when: "true", is: isOn,
			why: "connections to other servers would not be encrypted", unless: []string{"require-tls"},
		},
		{
			keys: []string{"tls.server.need.client.auth"}, when: "require",
			is:  func(_ *Settings, p Property) bool { return strings.EqualFold(p.Value, "require") },
			why: "the certificates of clients are not verified",
		},
		{
			keys: []string{"tls.server.authClient"}, when: "true", is: isOn,
			why: "the certificates of clients are not verified",
		},
		{
			keys: []string{"configBlackList"}, when: "a key that can be changed", is: namesLiveKey,
			why: "mqadmin could change it; deny Update on the cluster instead",
		},
		{
			keys: []string{logKey}, when: "another directory than `commitlog` in the store",
			is:  func(s *Settings, p Property) bool { return !s.isOwnLog(p) },
			why: "its messages would be missing; make commitlog in the store a symbolic link to it",
		},
		{
			keys: []string{"readOnlyCommitLogStorePaths", "messageStorePlugIn"}, when: "set", is: isSet,
			why: "messages outside of the one log directory would be missing",
		},
		{
			keys: []string{"enableDLegerCommitLog"}, when: "true", is: isOn,
			why: "the log of DLedger cannot be read",
		},
		{
			keys: []string{"enableLmq", "enableMultiDispatch"}, when: "true", is: isOn,
			why: "light message queues would get no messages",
		},
		{
			keys: []string{"enableControllerMode", "allAckInSyncStateSet"}, when: "true", is: isOn,
			why: "no in-sync set would protect acknowledged messages", unless: []string{"lease", "self"},
		},
		{
			keys: []string{"flushIntervalCommitLog"}, when: "below 500", is: isBelow(500),
			why: "a power cut could lose the messages of 500 ms", unless: []string{"flushed"},
		},
		{
			keys: []string{"fetchNamesrvAddrByAddressServer", "fetchNameSrvAddrByDnsLookup"}, when: "true", is: isOn,
			why: "the broker would register at no name server of the cluster", unless: []string{"namesrv"},
		},
	}
}

func isBelow(limit int) func(*Settings, Property) bool {
	return func(_ *Settings, p Property) bool {
		n, err := strconv.Atoi(p.Value)
		return err == nil && n < limit
	}
}

func namesLiveKey(s *Settings, p Property) bool {
	named := typed.Fields(p.Value)
	return slices.ContainsFunc(s.liveKeys(), func(key string) bool { return slices.Contains(named, key) })
}

const logKey = "storePathCommitLog"

// isOwnLog reports whether a property names the directory in which this broker has its log.
func (s *Settings) isOwnLog(p Property) bool {
	if p.Key != logKey {
		return false
	}
	own, _ := filepath.Abs(filepath.Join(s.Dir, "commitlog")) // only the working directory can be missing
	named, _ := filepath.Abs(p.Value)
	a, errOwn := os.Stat(own)
	b, errNamed := os.Stat(named)
	return own == named || errOwn == nil && errNamed == nil && os.SameFile(a, b)
}

// checkOmissions returns an error for each property that this broker must not pass over.
func (s *Settings) checkOmissions(all Properties, flags *pflag.FlagSet) error {
	var faults []error
	for _, o := range omissions() {
		if slices.ContainsFunc(o.unless, func(name string) bool { return hasValue(flags.Lookup(name)) }) {
			continue
		}
		for _, key := range o.keys {
			if p := (Property{Key: key, Value: all.Get(key)}); p.Value != "" && o.is(s, p) {
				faults = append(faults, fmt.Errorf("%s is %.100q: %s; %s", key, p.Value, o.why, o.remedy()))
			}
		}
	}
	return errors.Join(faults...)
}

func hasValue(flag *pflag.Flag) bool {
	return flag != nil && flag.Value.String() != "" && flag.Value.String() != "false"
}

func (o omission) remedy() string {
	if len(o.unless) == 0 {
		return "remove the key to go on without it"
	}
	return "set --" + strings.Join(o.unless, " or --")
}
