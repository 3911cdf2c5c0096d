package replication

import (
	"errors"

	"github.com/warmlog/warmlog/replication/internal/secret"
)

// secrets returns the forms of the secrets that a node accepts, in the order in which it offers them.
func (s *Security) secrets() [][]byte { return secret.Forms(s.Secret, s.OtherSecrets) }

// isSecretRefused reports whether the listening node has refused the proof of this one.
func isSecretRefused(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.Reason == errSecret.Error()
}
