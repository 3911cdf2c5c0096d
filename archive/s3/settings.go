package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/warmlog/warmlog/internal/base/textfile"
)

// withSettings completes the options from the environment and the profile, as the tools of AWS would. It also returns
// the path of the further authorities that those name, if any.
func withSettings(o Options) (completed Options, bundle string, err error) {
	env, err := config.NewEnvConfig()
	if err != nil {
		return o, "", fmt.Errorf("read the settings of AWS: %w", err)
	}
	o.Endpoint = cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), env.BaseEndpoint)
	o.Region = cmp.Or(o.Region, env.Region)
	profile, err := loadProfile(env)
	bundle = cmp.Or(env.CustomCABundle, profile.CustomCABundle)
	switch {
	case o.Endpoint != "":
		return o, bundle, nil // an error of the profile matters only for credentials, and their search reports it
	case err != nil:
		// The profile may be meant to name a private server, whose messages must not go to AWS.
		return o, "", fmt.Errorf("read the profile of AWS, which can name the S3 endpoint: %w", err)
	case aws.ToBool(cmp.Or(env.IgnoreConfiguredEndpoints, profile.IgnoreConfiguredEndpoints)):
		return o, bundle, nil
	}
	o.Endpoint = cmp.Or(profile.Services.ServiceValues["s3"]["endpoint_url"], profile.BaseEndpoint)
	// At AWS the bucket can be in another region than the profile, so the first call asks for it.
	if o.Endpoint != "" {
		o.Region = cmp.Or(o.Region, profile.Region)
	}
	return o, bundle, nil
}

// endpointForRoles returns the endpoint_url of the profile, unless the service for roles has one of its own. The SDK
// applies that setting only after it has made its client for roles, so it would send their tokens to AWS.
func endpointForRoles() string {
	env, _ := config.NewEnvConfig() // the search for credentials reports both errors
	profile, _ := loadProfile(env)
	if cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), profile.Services.ServiceValues["sts"]["endpoint_url"]) != "" {
		return ""
	}
	return profile.BaseEndpoint
}

// loadProfile returns the profile that the environment selects. Only the default one may be missing.
func loadProfile(env config.EnvConfig) (config.SharedConfig, error) {
	name := cmp.Or(env.SharedConfigProfile, config.DefaultSharedConfigProfile)
	profile, err := config.LoadSharedConfigProfile(context.Background(), name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())}
		o.CredentialsFiles = []string{cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename())}
	})
	missing, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	if isMissing && missing.Profile == config.DefaultSharedConfigProfile {
		return profile, nil
	}
	return profile, err
}

// trusting returns a copy of a transport that also trusts the authorities in a PEM file. Any other type than
// http.Transport has its own way to verify servers, and stays as it is.
func trusting(base http.RoundTripper, bundle string) (http.RoundTripper, error) {
	if bundle == "" {
		return base, nil
	}
	pem, err := textfile.Read(bundle, textfile.MaxPEM)
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle of AWS: %w", err)
	}
	transport, ok := base.(*http.Transport)
	if !ok {
		return base, nil
	}
	transport = transport.Clone()
	settings := cmp.Or(transport.TLSClientConfig, &tls.Config{})
	if settings.RootCAs != nil {
		settings.RootCAs = settings.RootCAs.Clone() // the original transport still uses that pool
	} else if settings.RootCAs, err = x509.SystemCertPool(); err != nil {
		return nil, fmt.Errorf("read the authorities of the system: %w", err)
	}
	if !settings.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("the CA bundle of AWS, %s, has no certificate in PEM", bundle)
	}
	// The copy would offer HTTP/2 even if it cannot speak it. If it can, it adds that offer again.
	settings.NextProtos = nil
	transport.TLSClientConfig = settings
	return transport, nil
}
