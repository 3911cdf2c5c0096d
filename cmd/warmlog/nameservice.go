package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/node/exposure"
)

// defaultNameService is reachable from this machine only.
const defaultNameService = "127.0.0.1:9876"

// nameServiceJSON is the output of nameservice with --json. It is printed once the service accepts clients.
type nameServiceJSON struct {
	Address string `json:"address"`
}

// nameServiceUsage has the settings of serve that apply to a name service. A text replaces the help of serve.
var nameServiceUsage = map[string]string{
	"dir":             "directory for ordered topics and other key-value pairs; each name service needs its own",
	"listen":          "address for brokers and clients",
	"require-tls":     "refuse brokers and clients without TLS",
	"max-frame":       "maximum `size` of a request",
	"max-connections": "maximum connections; by default at most 8 for each MiB of memory",
	"max-unanswered":  "",
	"max-memory":      "",
	"idle-timeout":    "",
}

type nameServiceFlags struct {
	config.Settings
	table    config.Table
	access   accessFlags
	trusted  bool
	untilEOF bool
}

func (a *app) nameService() *cobra.Command {
	var f nameServiceFlags
	cmd := &cobra.Command{
		Use:   "nameservice",
		Short: "Run a name service without a broker",
		Long: `nameservice runs the name service of serve alone. Brokers register there, and clients ask it
which brokers have a topic. Without flags it serves only this machine, and on Linux only its
own account and root.

Name services exchange nothing. Run two or more, and give all of them to each broker
(--namesrv), each client and mqadmin. After a restart, the brokers register again.
While one name service is down, a Java consumer that chooses it can fail to start.
docs/broker/scaling.md shows how to add and remove groups of brokers.

With --admin-file only that user may register brokers and change routes: the name service
does not get the other users from the brokers. All clients may read routes. A --listen that
other machines can reach needs --admin-file or --trusted-network.`,
		Example: `  warmlog nameservice
  warmlog nameservice --listen :9876 --dir /data/names --admin-file /etc/warmlog/admin --require-tls`,
		Args: optionalDir,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.FitTo(config.MemoryLimit(), cmd.Flags().Changed)
			if err := f.check(); err != nil {
				return misuse{err}
			}
			return a.runNameService(cmd.Context(), &f)
		},
	}
	f.register(cmd)
	groupHelp(cmd)
	return cmd
}

func (f *nameServiceFlags) register(cmd *cobra.Command) {
	f.Settings = config.Defaults()
	f.Dir, f.Listen = "warmlog-names", defaultNameService
	for _, setting := range f.Table() {
		if usage, applies := nameServiceUsage[setting.Name]; applies {
			setting.Usage = cmp.Or(usage, setting.Usage)
			f.table = append(f.table, setting)
		}
	}
	f.table.Register(cmd.Flags())
	registerUntilEOF(cmd, &f.untilEOF)
	config.Assign(cmd.Flags(), config.General)
	f.access.register(cmd)
	registerTrustedNetwork(cmd, &f.trusted,
		"without --admin-file, let other machines and accounts read and change routes")
	config.Assign(cmd.Flags(), config.Security)
}

func (f *nameServiceFlags) check() error {
	if f.Dir == "" {
		return errors.New("--dir must not be empty")
	}
	if _, _, err := net.SplitHostPort(f.Listen); err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	return f.table.Check()
}

func (a *app) runNameService(ctx context.Context, f *nameServiceFlags) error {
	// Without this, a wrong directory would show only when the first pair is saved.
	if err := fsutil.MkdirOwn(f.Dir); err != nil {
		return fmt.Errorf("--dir: %w", err)
	}
	certificate, users, err := f.access.load(f.Dir)
	if err != nil {
		return err
	}
	o := connectionOptions(&f.Settings)
	o.TLS, o.Logger = certificate, a.logger()
	ctx, stop := a.untilEOF(ctx, f.untilEOF)
	defer stop()
	names, address, err := startNameService(ctx, f.Listen, f.Dir, o, users, f.trusted)
	if err != nil {
		return err
	}
	defer names.Close()
	if a.json {
		_ = writeJSON(a.out, nameServiceJSON{address})
	} else {
		printf(a.out, "name service at %s\nnext: give this address to 'warmlog serve --namesrv'\n", address)
	}
	a.announce()
	<-ctx.Done()
	return nil
}

// startNameService starts a name service that keeps its key-value pairs in dir, and returns its address.
func startNameService(
	ctx context.Context, address, dir string, o remoting.Options, users *acl.Table, isTrusted bool,
) (*nameservice.Server, string, error) {
	names := nameservice.NewServer(o)
	names.Users, names.TrustedNetwork = users, isTrusted
	if err := names.OpenConfig(filepath.Join(dir, "config", "kvConfig.json")); err != nil {
		names.Close()
		return nil, "", err
	}
	l, err := listenWhenResolved(ctx, o.Logger, address)
	if err != nil {
		names.Close()
		return nil, "", err
	}
	// Serve refuses the same, but in the background.
	if err := exposure.CheckClients(exposure.NameService, l.Addr(), "Options", users != nil, isTrusted); err != nil {
		names.Close()
		return nil, "", errors.Join(err, l.Close())
	}
	go func() { _ = names.Serve(l) }() // until Close
	return names, l.Addr().String(), nil
}
