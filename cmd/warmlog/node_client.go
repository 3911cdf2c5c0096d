package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/progress"
)

// nodeClient is the connection of a command with an embedded node. Its heartbeats notice a node that hangs.
type nodeClient struct {
	*targetFlags
	stream io.ReadWriter
	// greeting is the state of the node when the connection began.
	greeting *groupstate.State
	// standsForMaster makes state return that of the master.
	standsForMaster bool
}

// useNode checks the flags, and calls run with a client of the node.
func (f *targetFlags) useNode(cmd *cobra.Command, run func(*nodeClient) error) (err error) {
	if err := f.check(cmd.Flags().Changed); err != nil {
		return misuse{err}
	}
	var credentials parts.Credentials
	if credentials.TLS, err = loadTLS(f.cert, f.key, f.ca); err != nil {
		return err
	}
	secrets, err := readNodeSecrets(f.secret)
	if err != nil {
		return err
	}
	for _, credentials.Secret = range secrets {
		var isConnected bool
		if isConnected, err = f.connectNode(cmd.Context(), credentials, run); isConnected {
			return err
		}
		if !isSecretRefused(err) {
			break
		}
	}
	return fmt.Errorf("connect to the node at %s: %w", f.node, f.explainConnection(err))
}

// readNodeSecrets returns the secrets that a file may stand for. A program can pass the content of that file to its
// node with or without the final line break.
func readNodeSecrets(path string) ([][]byte, error) {
	if path == "" {
		return [][]byte{nil}, nil
	}
	whole, err := textfile.Read(path, maxCredentials)
	trimmed := bytes.TrimSpace(whole)
	switch {
	case err != nil:
		return nil, err
	case len(trimmed) == 0:
		return nil, fmt.Errorf("the secret in %s is empty", path)
	case len(trimmed) < len(whole):
		return [][]byte{trimmed, whole}, nil
	}
	return [][]byte{whole}, nil
}

// connectNode calls run once the node has answered a first request, and reports whether it has.
func (f *targetFlags) connectNode(
	ctx context.Context, credentials parts.Credentials, run func(*nodeClient) error,
) (isConnected bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := time.AfterFunc(f.timeout, func() { cancel(os.ErrDeadlineExceeded) })
	defer limit.Stop()
	err = parts.Operate(ctx, f.node, credentials, func(_ context.Context, stream io.ReadWriteCloser) error {
		answer, err := operate.Ask(stream, &operate.Request{Op: operate.State})
		switch {
		case err != nil:
			return err
		case answer.State == nil:
			return errors.New(answer.Error)
		case !limit.Stop():
			return os.ErrDeadlineExceeded
		}
		isConnected = true
		return run(&nodeClient{targetFlags: f, stream: stream, greeting: answer.State})
	})
	if !isConnected && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return isConnected, err
}

// isSecretRefused recognizes an error of package replication by its text, which the protocol fixes.
func isSecretRefused(err error) bool {
	return strings.Contains(err.Error(), "the shared secrets of the two nodes differ") ||
		strings.Contains(err.Error(), "calls need the secret")
}

// explainConnection rewrites the error of a connection. Package replication has worded it for another node.
func (f *targetFlags) explainConnection(err error) error {
	const hint = "is that the port of a running node? A broker needs --broker"
	text, hasTLS := err.Error(), f.ca != "" || f.cert != ""
	cause, _, _ := strings.Cut(text, ";")
	switch isSilent := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded); {
	case errors.Is(err, context.Canceled), strings.Contains(text, exposure.ErrAccount.Error()):
		return err
	case isSilent:
		return errors.New("no answer in time; " + hint)
	case isSecretRefused(err) && f.secret == "":
		return errors.New("it requires a secret: set --secret-file")
	case isSecretRefused(err):
		return fmt.Errorf("it refuses the secret in %s: it has another one, or none", f.secret)
	case strings.Contains(text, "certificate required"):
		return errors.New("it requires a client certificate: set --tls-cert and --tls-key")
	case strings.Contains(text, "certificate"):
		return errors.New(cause)
	case strings.HasPrefix(text, "no answer to the greeting") && !hasTLS:
		return fmt.Errorf("%s; if it has TLS, set --tls-ca; otherwise, %s", cause, hint)
	case hasTLS && !errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%s; if it has no TLS, omit --tls-ca and --tls-cert; otherwise, %s", cause, hint)
	}
	return fmt.Errorf("%s; %s", cause, hint)
}

// errNoNodeAnswer is the error of a request that may have reached the node.
var errNoNodeAnswer = errors.New("no answer from the node")

// ask sends a request. The answer is never nil, and can have a part of the result beside an error.
func (c *nodeClient) ask(r operate.Request) (*operate.Answer, error) {
	r.Timeout = c.timeout
	answer, err := operate.Ask(c.stream, &r)
	switch {
	case errors.Is(err, operate.ErrUnsent):
		return &operate.Answer{}, err
	case err != nil:
		return &operate.Answer{}, fmt.Errorf("%w at %s: %w", errNoNodeAnswer, c.node, err)
	case answer.IsUnknownTopic:
		return answer, &refusal{remoting.TopicNotExist, fmt.Sprintf("node at %s: %s", c.node, answer.Error)}
	case answer.Error != "":
		return answer, fmt.Errorf("node at %s: %s", c.node, answer.Error)
	}
	return answer, nil
}

// change is ask for a request that changes something. check says how to find out whether it has, if no answer comes.
func (c *nodeClient) change(r operate.Request, check string) (*operate.Answer, error) {
	answer, err := c.ask(r)
	if errors.Is(err, errNoNodeAnswer) {
		err = fmt.Errorf("%w; the command can still take effect, and %s", err, check)
	}
	return answer, err
}

// incomplete returns the error for an answer that lacks its result.
func (c *nodeClient) incomplete() error {
	return fmt.Errorf("the answer of the node at %s lacks its result", c.node)
}

func (c *nodeClient) kind() string { return "node" }

func (c *nodeClient) isAtSlave() bool { return c.greeting.Role == groupstate.Slave }

func (c *nodeClient) lacksMaster() bool {
	return c.isAtSlave() && !strings.HasPrefix(c.greeting.State, "follows")
}

func (c *nodeClient) state() (*groupstate.State, error) {
	request := operate.Request{Op: operate.State}
	if c.standsForMaster {
		request.Op = operate.MasterState
	}
	answer, err := c.ask(request)
	if err == nil && answer.State == nil {
		err = c.incomplete()
	}
	return answer.State, err
}

func (c *nodeClient) promote(force bool) error {
	_, err := c.change(operate.Request{Op: operate.Promote, Force: force}, "warmlog status shows the role")
	return err
}

func (c *nodeClient) removeNode(name string) error {
	answer, err := c.change(operate.Request{Op: operate.RemoveNode, Node: name}, "warmlog status lists the slaves")
	c.standsForMaster = answer.State == nil // a node that has removed itself has no master
	return err
}

func (c *nodeClient) lags(*lagsFlags) ([]progress.Lag, error) {
	answer, err := c.ask(operate.Request{Op: operate.Lags})
	return answer.Lags, err
}

func (c *nodeClient) trim(request purge.Request) (*purge.Result, error) {
	answer, err := c.change(operate.Request{Op: operate.Trim, Trim: &request}, "--dry-run shows what is left")
	if err == nil && answer.Trimmed == nil {
		err = c.incomplete()
	}
	return answer.Trimmed, err
}
