package s3

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const setKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"

// findTimeout exceeds the minute that the SDK gives a credential_process.
const findTimeout = 90 * time.Second

// findKeys returns the keys in the options, or else those that the AWS SDK finds.
func findKeys(o Options) (aws.Credentials, error) {
	if o.AccessKey != "" {
		keys := aws.Credentials{AccessKeyID: o.AccessKey, SecretAccessKey: o.SecretKey, SessionToken: o.SessionToken}
		return keys, nil
	}
	client := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.Proxy, t.DialContext = proxyFor, connect
	})
	var steps []func(*middleware.Stack) error
	if o.Transport != nil {
		steps = append(steps, sendWith(o.Transport))
	}
	profile := ""
	if os.Getenv("AWS_ACCESS_KEY_ID") == "" { // a profile that is named here comes before a web identity
		profile = os.Getenv("AWS_PROFILE")
	}
	ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
	defer cancel()
	found, err := config.LoadDefaultConfig(ctx, config.WithHTTPClient(client), config.WithSharedConfigProfile(profile),
		config.WithRegion(o.Region), config.WithDefaultRegion(defaultRegion), config.WithAPIOptions(steps),
		config.WithBaseEndpoint(endpointForRoles()))
	if err != nil {
		return aws.Credentials{}, err
	}
	keys, err := found.Credentials.Retrieve(ctx)
	return keys, withoutSecrets(err)
}

// sendWith makes the last step of each request of the SDK use a transport. A client with that transport would be
// simpler, but the SDK refuses all clients except its own once a CA bundle is set.
func sendWith(transport http.RoundTripper) func(*middleware.Stack) error {
	handler := smithyhttp.NewClientHandlerWithOptions(&http.Client{Transport: transport})
	send := func(ctx context.Context, in middleware.DeserializeInput, _ middleware.DeserializeHandler) (
		middleware.DeserializeOutput, middleware.Metadata, error,
	) {
		answer, metadata, err := handler.Handle(ctx, in.Request)
		return middleware.DeserializeOutput{RawResponse: answer}, metadata, err
	}
	return func(stack *middleware.Stack) error {
		return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("Transport", send), middleware.After)
	}
}

// withoutSecrets shortens the errors of the SDK that can quote the output of a process, or a token.
func withoutSecrets(err error) error {
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		return errors.New("the credential_process has failed or printed no valid keys: try its command in a shell")
	}
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		return errors.New("their service answers " + refusal.ErrorCode())
	}
	return err
}
