package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/node/certs"
	"github.com/warmlog/warmlog/internal/node/exposure"
)

// brokerFlag names a running broker. A command that also takes a directory then needs none.
const brokerFlag = "broker"

// brokerFlags say how to reach a running broker at its port for clients.
type brokerFlags struct {
	address   string
	admin, ca string // files
	timeout   time.Duration
}

func (f *brokerFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.address, brokerFlag, "",
		"`address` of a running broker, as in its --listen; a HOST alone has port 10911, a PORT alone is at 127.0.0.1")
	flags.StringVar(&f.admin, "admin-file", "", "file with NAME:PASSWORD of a user of --broker")
	f.registerConnection(cmd)
}

// registerConnection adds the flags that an embedded node has, too.
func (f *brokerFlags) registerConnection(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.ca, "tls-ca", "", "PEM file with the certificates that sign the --listen-cert of --broker "+
		"(default not verified), or the certificate of --node (default no TLS)")
	flags.Var(typed.Duration(&f.timeout, 5*time.Second), "timeout",
		"how long --broker may be unresponsive; with --node it limits the connect, and each wait for the master")
}

// require is register for a command that works only at a broker.
func (f *brokerFlags) require(cmd *cobra.Command) {
	f.register(cmd)
	_ = cmd.MarkFlagRequired(brokerFlag)
}

// check parses the address, if there is one.
func (f *brokerFlags) check(changed func(name string) bool) (err error) {
	switch {
	case f.timeout <= 0:
		err = errors.New("--timeout must be positive")
	case changed(brokerFlag):
		f.address, err = parseBrokerAddress(f.address)
	case f.admin != "" || f.ca != "" || changed("timeout"):
		err = errors.New("--admin-file, --tls-ca and --timeout require --broker; the last two also go with --node")
	}
	return err
}

// parseBrokerAddress parses --broker. A missing host or port is that of the default --listen.
func parseBrokerAddress(text string) (string, error) {
	const defaultHost, defaultPort = "127.0.0.1", "10911"
	list := typed.Fields(text)
	if len(list) != 1 {
		return parseAddress(brokerFlag, text)
	}
	host, port, err := net.SplitHostPort(list[0])
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(list[0], "["), "]")
		_, notIP := netip.ParseAddr(host)
		switch {
		case strings.Trim(host, "0123456789") == "":
			host, port = "", host
		case notIP != nil && strings.ContainsAny(list[0], ":[]"):
			return parseAddress(brokerFlag, text)
		}
	}
	if host == "" && port == "" {
		return parseAddress(brokerFlag, text)
	}
	return parseAddress(brokerFlag, net.JoinHostPort(cmp.Or(host, defaultHost), cmp.Or(port, defaultPort)))
}

// use checks the flags, and calls run with a client of the broker.
func (f *brokerFlags) use(cmd *cobra.Command, run func(*client) error) error {
	if err := f.check(cmd.Flags().Changed); err != nil {
		return misuse{err}
	}
	c, err := f.connect(cmd.Context())
	if err != nil {
		return err
	}
	defer c.close()
	return run(c)
}

// client is the connection of a command with a running broker.
//
// A request has no deadline, because a promotion or a trim can take minutes. Instead the client goes on asking for the
// state of the broker, and gives up when that gets no answer.
type client struct {
	*brokerFlags
	options remoting.Options // for a further connection: a file with a password may be a pipe, which is read once
	conn    *remoting.Conn
	// greeting is the first answer to GET_BROKER_HA_STATUS. It can be a refusal.
	greeting *remoting.Command

	alive context.Context // its cause is why the client has given up
	stop  context.CancelCauseFunc
}

// maxAnswer limits an answer, in bytes. A broker can have a higher --max-frame than the default.
const maxAnswer = 128 << 20

// connect returns a client of a server that has answered a request. Each broker accepts TLS, without which an
// eavesdropper could replay a signed request.
func (f *brokerFlags) connect(ctx context.Context) (_ *client, err error) {
	o := remoting.Options{MaxFrame: maxAnswer, Idle: max(4*f.timeout, time.Minute)}
	if f.admin != "" {
		if o.Credentials.AccessKey, o.Credentials.SecretKey, err = readLogin(f.admin); err != nil {
			return nil, err
		}
	}
	if o.TLS, err = loadTLS("", "", f.ca); err != nil {
		return nil, err
	}
	if o.TLS == nil {
		o.TLS = &tls.Config{InsecureSkipVerify: true} // the default certificate of a broker is self-signed
	}
	return f.dial(ctx, o)
}

// dial is connect with the contents of the files.
func (f *brokerFlags) dial(ctx context.Context, o remoting.Options) (_ *client, err error) {
	c := &client{brokerFlags: f, options: o}
	o.TLS = certs.Current(o.TLS).Clone()
	o.TLS.ServerName, _, _ = net.SplitHostPort(f.address) // the dial reports a malformed address
	first, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	if c.conn, err = remoting.Dial(first, f.address, o); err != nil {
		return nil, f.connectError(err)
	}
	c.alive, c.stop = context.WithCancelCause(ctx)
	if c.greeting, err = c.conn.Call(first, newRequest(remoting.GetBrokerHAStatus, nil)); err != nil {
		c.close()
		return nil, f.connectError(err)
	}
	if strings.Contains(c.greeting.Remark, exposure.ErrAccount.Error()) { // the broker answers no further request
		c.close()
		return nil, fmt.Errorf("connect to the broker at %s: %s", f.address, c.greeting.Remark)
	}
	go c.watch()
	return c, nil
}

func (f *brokerFlags) connectError(err error) error {
	const hint = "is that the --listen address of a running broker?"
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("connect to the broker at %s: no answer within %v; %s", f.address, f.timeout, hint)
	case isUntrusted || errors.Is(err, context.Canceled):
		return fmt.Errorf("connect to the broker at %s: %w", f.address, err)
	}
	return fmt.Errorf("connect to the broker at %s: %w; %s", f.address, err, hint)
}

// watch gives up on a broker that stops answering.
func (c *client) watch() {
	const maxInterval = time.Second // a broker closes silent connections
	for {
		select {
		case <-c.alive.Done():
			return
		case <-time.After(min(c.timeout, maxInterval)):
		}
		ctx, cancel := context.WithTimeout(c.alive, c.timeout)
		_, err := c.conn.Call(ctx, newRequest(remoting.GetBrokerHAStatus, nil))
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			c.stop(fmt.Errorf("it has been silent for %v", c.timeout))
		}
	}
}

func (c *client) kind() string { return "broker" }

func (c *client) close() {
	c.stop(remoting.ErrClosed)
	_ = c.conn.Close() // never fails
}

func newRequest(code int32, body []byte) *remoting.Command {
	return &remoting.Command{Code: code, Language: remoting.Go, Version: remoting.Version, Body: body}
}

// errNoAnswer is the error of a request that may have reached the broker.
var errNoAnswer = errors.New("no answer from the broker")

// ask sends a request, and returns its successful answer. The error is an errNoAnswer or a *refusal.
func (c *client) ask(request *remoting.Command) (*remoting.Command, error) {
	answer, err := c.conn.Call(c.alive, request)
	if err != nil {
		if c.alive.Err() != nil {
			err = context.Cause(c.alive)
		}
		return nil, fmt.Errorf("%w at %s: %w", errNoAnswer, c.address, err)
	}
	return answer, c.refusalOf(answer)
}

// change is ask for a request that changes something. check says how to find out whether it has, if no answer comes.
func (c *client) change(request *remoting.Command, check string) (*remoting.Command, error) {
	answer, err := c.ask(request)
	if errors.Is(err, errNoAnswer) {
		err = fmt.Errorf("%w; the command can still take effect, and %s", err, check)
	}
	return answer, err
}

// refusal is an answer that is no success.
type refusal struct {
	code int32
	text string
}

func (r *refusal) Error() string { return r.text }

// isRefusal reports whether an error is an answer with a code.
func isRefusal(err error, code int32) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.code == code
}

// refusalOf returns the error in an answer, or nil.
func (c *client) refusalOf(answer *remoting.Command) error {
	text := fmt.Sprintf("broker at %s: %s", c.address, answer.Remark)
	switch {
	case answer.Code == remoting.Success:
		return nil
	case answer.Code == remoting.NotSupported && strings.HasPrefix(answer.Remark, "access control"):
		text += "; start it with --admin-file"
	case answer.Code == remoting.NotSupported:
		text = fmt.Sprintf("the server at %s is no broker that supports this command: %s", c.address, answer.Remark)
	case answer.Code == remoting.NoPermission && c.admin == "":
		text += "; set --admin-file"
	}
	return &refusal{answer.Code, text}
}

// malformed returns the error for an answer that cannot be decoded, or nil.
func (c *client) malformed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the answer of the broker at %s: %w", c.address, err)
}
