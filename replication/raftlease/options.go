package raftlease

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/node/clustername"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/internal/network"
)

// Options configure a [Lease].
type Options struct {
	// Voters are the addresses of all voters, HOST:PORT, also that of this process. Three voters outlast the failure of
	// one, and five that of two. At the first start all of them need the same list, and wait for each other. Later the
	// list only tells where to look: [Lease.AddVoter] and [Lease.RemoveVoter] change the members.
	Voters []string

	// Listen is the TCP address on which this process runs a voter, as for net.Listen. Empty: the process only uses the
	// voters, as a tool or a fourth node does.
	Listen string
	// Dir is the directory of that voter, such as "voter" in the directory of the store. It takes 256 KiB, and needs no
	// more when the disk is full. It needs no backup: a voter does not trust a copy.
	Dir string

	// Cluster is the name of the group, as in [replication.Options]. Voters refuse those of another cluster. The
	// default is "default". The commands "warmlog voters", "cluster" and "arbiter" need --cluster for any other name.
	Cluster string

	// TTL is the time until another node can lead after this one has gone silent as the master; 0: 1.5 s. The minimum
	// is 1 s. The limits for the disks of the voters are the same up to a TTL of 4 s, and then grow with it, up to a
	// TTL of a minute. If a sync can take more than 160 ms, choose 25 times its duration or more.
	//
	// If the process of a master with a voter ends while its machine runs, two other voters end its term at once.
	TTL time.Duration

	// Security protects the connections with voters. Pass that of replication. A client of a voter can change the
	// master and the voters, so a voter that other machines can reach starts only with credentials or TrustedNetwork.
	replication.Security

	// Logger receives messages for the operator in the background: see warmlog.Options.Logger. By default nothing is
	// logged.
	Logger *slog.Logger
	// Network has the connections with voters; nil: TCP.
	Network replication.Network
}

const (
	defaultTTL = 1500 * time.Millisecond
	minTTL     = time.Second
	maxVoters  = 15
	maxName    = 1 << 10 // in bytes, of a cluster and of an address
)

// ParseURL returns the addresses in raft://HOST:PORT,HOST:PORT,… for [Options].Voters.
func ParseURL(url string) ([]string, error) {
	list, ok := strings.CutPrefix(url, "raft://")
	if !ok {
		return nil, fmt.Errorf("%q does not begin with raft://", url)
	}
	addresses := strings.Split(strings.TrimSuffix(list, "/"), ",")
	for i := range addresses {
		addresses[i] = strings.TrimSpace(addresses[i])
	}
	if err := checkVoters(addresses); err != nil {
		return nil, fmt.Errorf("%q: %w", url, err)
	}
	return addresses, nil
}

func checkVoters(addresses []string) error {
	if len(addresses) == 0 || len(addresses) > maxVoters {
		return fmt.Errorf("the list has %d voters, must have 1 to %d", len(addresses), maxVoters)
	}
	for i, address := range addresses {
		if err := checkAddress(address); err != nil {
			return err
		}
		if slices.Contains(addresses[:i], address) {
			return fmt.Errorf("%q is in the list twice", address)
		}
	}
	return nil
}

func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	number, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || host == "" || number == 0 || !isPlain(address) {
		return fmt.Errorf("%.100q is not HOST:PORT", address)
	}
	return nil
}

// isPlain reports whether a text is short, and has only visible characters of ASCII.
func isPlain(text string) bool {
	return len(text) <= maxName && !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

// withDefaults returns a copy with the defaults filled in, or what is wrong.
func (o Options) withDefaults() (Options, error) {
	o.Voters = slices.Clone(o.Voters)
	o.Cluster = cmp.Or(o.Cluster, clustername.Embedded)
	o.TTL = cmp.Or(o.TTL, defaultTTL)
	if o.Network == nil {
		o.Network = network.TCP{}
	}
	if err := checkVoters(o.Voters); err != nil {
		return o, fmt.Errorf("Options.Voters: %w", err)
	}
	switch {
	case o.TTL < minTTL:
		return o, fmt.Errorf("Options.TTL is %v, must be at least %v", o.TTL, minTTL)
	case slices.ContainsFunc(o.OtherSecrets, secret.IsBlank):
		return o, errors.New("Options.OtherSecrets has an empty entry")
	case len(o.Cluster) > maxName:
		return o, fmt.Errorf("Options.Cluster has %d bytes, must have at most %d", len(o.Cluster), maxName)
	case o.Listen != "" && o.Dir == "":
		return o, errors.New("Options.Dir is empty, but the voter of Options.Listen needs a directory")
	}
	return o, o.checkPort(exposure.Planned(o.Listen))
}
