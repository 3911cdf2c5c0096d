package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	setKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"

	lookupTimeout = 30 * time.Second
	// instanceTimeout is shorter, because outside of EC2 that service never answers.
	instanceTimeout = 3 * time.Second
)

// timeouts are the limits that tests shorten.
type timeouts struct {
	process time.Duration // for a run of a credential_process, which may wait for a person
	pipe    time.Duration // for its children to close its output, once it has ended
}

var defaultTimeouts = timeouts{process: time.Minute, pipe: 5 * time.Second}

// findKeys asks the sources in the comment of the package. The chain of minio-go would hide their errors, go on with
// another identity or with none, and ignore AWS_EC2_METADATA_DISABLED. That of the AWS SDK prefers a web identity to
// the profile, assumes the profile's role_arn, and passes a credential_process to a shell without its outer quotes.
func findKeys(o Options, limits timeouts) (credentials.Value, error) {
	if o.AccessKey != "" {
		return staticKeys(o.AccessKey, o.SecretKey, o.SessionToken), nil
	}
	keys, err := ask(new(credentials.EnvAWS), o, lookupTimeout)
	if err != nil || keys.AccessKeyID+keys.SecretAccessKey != "" {
		return keys, err
	}
	keys, err = profileKeys(o, limits)
	if err != nil || keys.AccessKeyID != "" {
		return keys, err
	}
	return roleKeys(o)
}

func staticKeys(id, secret, token string) credentials.Value {
	return credentials.Value{
		AccessKeyID: id, SecretAccessKey: secret, SessionToken: token, SignerType: credentials.SignatureV4,
	}
}

func roleKeys(o Options) (credentials.Value, error) {
	role := &credentials.IAM{Region: o.Region}
	source, timeout := "", lookupTimeout
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		source = "the role of the web identity"
		role.Endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		source = "the role of the container"
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"):
		return credentials.Value{}, errors.New(setKeys)
	default:
		source, timeout = setKeys+", or give the instance a role", instanceTimeout
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	keys, err := ask(role, o, timeout)
	if refusal, ok := errors.AsType[credentials.ErrorResponse](err); ok {
		err = errors.New(refusal.STSError.Code) // its message can quote the token
	}
	if err != nil {
		return keys, fmt.Errorf("%s: %w", source, err)
	}
	return keys, nil
}

func ask(source credentials.Provider, o Options, timeout time.Duration) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client := &http.Client{Transport: o.Transport}
	return source.RetrieveWithCredContext(&credentials.CredContext{Client: client, Context: ctx})
}
