package main

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/node/certs"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/replication"
)

// minSecret is the minimum length of a secret in bytes. An attacker can try shorter ones.
const minSecret = 16

// securityFlags protect the connections between nodes. serve, master and replicate have them.
type securityFlags struct {
	cert, key, ca, secret, otherSecret string // files
	noRocketMQ, trusted                bool
}

func (f *securityFlags) register(cmd *cobra.Command) {
	f.registerFiles(cmd)
	cmd.Flags().BoolVar(&f.noRocketMQ, "no-rocketmq", false,
		"refuse slaves with RocketMQ's protocol, which has no authentication")
}

// registerFiles adds the flags of TLS and the secret, which also protect the voters.
func (f *securityFlags) registerFiles(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.cert, "tls-cert", "", "PEM file with the certificate of this node; enables TLS between nodes")
	flags.StringVar(&f.key, "tls-key", "", "PEM file with the key of --tls-cert")
	flags.StringVar(&f.ca, "tls-ca", "", "PEM file with the certificates that sign those of other nodes")
	flags.StringVar(&f.secret, "secret-file", "", "file with the secret that all nodes share; it also encrypts")
	flags.StringVar(&f.otherSecret, "other-secret-file", "",
		"file with the secret that is accepted besides --secret-file, while the nodes change to it")
	registerTrustedNetwork(cmd, &f.trusted, "admit other machines and accounts: clients unless there is "+
		"--admin-file, and nodes and RocketMQ's slaves even if there is --secret-file")
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
}

func registerTrustedNetwork(cmd *cobra.Command, trusted *bool, usage string) {
	cmd.Flags().BoolVar(trusted, "trusted-network", false, usage)
}

// checkPeerPort returns an error if a port for other nodes is going to lack the credentials that it needs. Its owner
// would notice that only after the store or other ports are open.
func checkPeerPort(port, address string, s replication.Security) error {
	return exposure.CheckPeers(port, exposure.Planned(address), s.Secret, s.TLS, s.TrustedNetwork)
}

// check validates the flags of a node that follows a master with a protocol. listens is set if other nodes can connect.
func (f *securityFlags) check(p replication.Protocol, listens bool) error {
	switch {
	case p == replication.RocketMQ && (f.cert != "" || f.ca != "" || f.secret != "" || f.otherSecret != ""):
		return errors.New("RocketMQ's protocol has neither TLS nor a secret")
	case listens && f.ca != "" && f.cert == "":
		return errors.New("--tls-ca requires --tls-cert")
	}
	return nil
}

// load reads the files.
func (f *securityFlags) load() (replication.Security, error) {
	s := replication.Security{NoRocketMQ: f.noRocketMQ, TrustedNetwork: f.trusted}
	var err error
	if f.secret != "" {
		if s.Secret, err = readSecret(f.secret); err != nil {
			return s, err
		}
	}
	if f.otherSecret != "" {
		other, err := readSecret(f.otherSecret)
		if err != nil {
			return s, err
		}
		s.OtherSecrets = [][]byte{other}
	}
	s.TLS, err = loadTLS(f.cert, f.key, f.ca)
	return s, err
}

// readSecret returns the secret in a file. It may be binary, so only package replication decodes it.
func readSecret(path string) ([]byte, error) {
	text, err := textfile.Read(path, maxCredentials)
	if err != nil {
		return nil, err
	}
	if text = bytes.TrimSpace(text); len(text) < minSecret {
		return nil, fmt.Errorf("the secret in %s has %d bytes, must have at least %d: "+
			"create one with 'umask 077; openssl rand -hex 32'", path, len(text), minSecret)
	}
	return text, nil
}

// loadTLS reads PEM files, and again when they change. It returns nil if there are none.
func loadTLS(cert, key, ca string) (*tls.Config, error) {
	return certs.Load(certs.Files{Cert: cert, Key: key, Authorities: ca}, tls.VersionTLS13)
}

// accessFlags protect the connections of clients to the broker and its name service.
type accessFlags struct {
	cert, key, admin string // files
}

func (f *accessFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.cert, "listen-cert", "", "PEM file with the certificate for clients that use TLS (default self-signed)")
	flags.StringVar(&f.key, "listen-key", "", "PEM file with the key of --listen-cert")
	flags.StringVar(&f.admin, "admin-file", "", "file with NAME:PASSWORD of a super user, the same at all brokers; enables access control")
	cmd.MarkFlagsRequiredTogether("listen-cert", "listen-key")
}

// load reads the files, and the users of the store in dir. A result is nil without its flags.
func (f *accessFlags) load(dir string) (*tls.Config, *acl.Table, error) {
	config, err := certs.Load(certs.Files{Cert: f.cert, Key: f.key}, tls.VersionTLS12) // for Java 8
	if err != nil || f.admin == "" {
		return config, nil, err
	}
	name, password, err := readLogin(f.admin)
	if err != nil {
		return nil, nil, err
	}
	users, err := acl.Load(dir, remoting.Credentials{AccessKey: name, SecretKey: password})
	return config, users, err
}
