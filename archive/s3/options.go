package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Options name a bucket, and say how to reach it. Packages fmt, slog and json omit their credentials, except that fmt
// prints all of a value that it finds in an unexported field.
type Options struct {
	// Bucket is the name of a bucket that exists.
	Bucket string
	// Prefix is the folder of the archive, such as "logs/orders". Empty: the whole bucket.
	Prefix string
	// Endpoint is the URL of the server, with http or https and without a path. Empty: AWS_ENDPOINT_URL_S3,
	// AWS_ENDPOINT_URL, the endpoint_url of the profile or of its service s3, or else AWS.
	Endpoint string
	// Region is that of the bucket. Empty: AWS_REGION or AWS_DEFAULT_REGION. Without those, the first call asks AWS for
	// it. The endpoint of a profile gets the region of that profile, and other servers get us-east-1.
	Region string
	// AccessKey, SecretKey and the optional SessionToken sign the requests. Empty: see the comment of the package.
	AccessKey, SecretKey, SessionToken string `json:"-"`
	// Transport carries all requests, also those for credentials. nil: one that keeps 64 idle connections for a minute,
	// and honours HTTPS_PROXY, HTTP_PROXY and NO_PROXY. If AWS_CA_BUNDLE or the ca_bundle of the profile names further
	// authorities, the bucket uses a copy of an *http.Transport that trusts them, too.
	Transport http.RoundTripper `json:"-"`
	// VirtualHost puts the bucket into the host name of all requests: BUCKET.HOST/KEY instead of HOST/BUCKET/KEY. Some
	// providers accept only that form. The endpoint must have a host name, to which the bucket is added. false: only
	// AWS, Google Cloud and Alibaba Cloud get that form, unless the bucket has a dot in its name and https is used.
	VirtualHost bool
}

// ParseURL reads a URL like s3://bucket/prefix?endpoint=http://127.0.0.1:8333&region=eu-west-1. Only the bucket is
// required. The parameter virtual-host, which is true or false, sets [Options.VirtualHost].
//
// It refuses credentials, because URLs appear in logs and in lists of processes. Its errors quote no input.
func ParseURL(text string) (Options, error) {
	// A secret key can contain a slash, and then a parser takes its end for the path.
	if strings.Contains(text, "@") {
		return Options{}, errors.New("an S3 URL must not contain credentials or an @: " + setKeys)
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.Fragment != "" {
		return Options{}, errors.New("an S3 URL has the form s3://BUCKET/PREFIX?endpoint=URL&region=NAME")
	}
	query, err := url.ParseQuery(u.RawQuery)
	valid := err == nil
	for name, values := range query {
		known := name == "endpoint" || name == "region" || name == "virtual-host"
		// An empty endpoint, as from a variable that is not set, would send the archive to AWS.
		valid = valid && known && len(values) == 1 && values[0] != ""
	}
	if !valid {
		return Options{}, errors.New(
			"an S3 URL takes only the parameters endpoint, region and virtual-host, each with one value")
	}
	virtualHost := query.Get("virtual-host")
	if virtualHost != "" && virtualHost != "true" && virtualHost != "false" {
		return Options{}, errors.New("virtual-host must be true or false")
	}
	o := Options{
		Bucket: u.Host, Prefix: strings.Trim(u.Path, "/"), Endpoint: query.Get("endpoint"), Region: query.Get("region"),
		VirtualHost: virtualHost == "true",
	}
	if _, err := o.check(); err != nil {
		return Options{}, err
	}
	return o, nil
}

var regionName = regexp.MustCompile(`^[\w.-]*$`)

// check validates the options, and returns the URL of their server.
func (o Options) check() (*url.URL, error) {
	prefix := strings.Trim(o.Prefix, "/")
	hasKeys := o.AccessKey != "" && o.SecretKey != ""
	switch {
	case s3utils.CheckValidBucketName(o.Bucket) != nil || strings.Contains(o.Bucket, ":"):
		return nil, errors.New("an S3 bucket needs a name of 3 to 63 letters, digits, dots and hyphens")
	case prefix != "" && !isCleanPath(prefix):
		return nil, errors.New(`an S3 prefix must be printable, and have no part that is empty, "." or ".."`)
	case !regionName.MatchString(o.Region):
		return nil, errors.New("an S3 region is a name like eu-west-1")
	case !hasKeys && o.AccessKey+o.SecretKey+o.SessionToken != "":
		return nil, errors.New("credentials for S3 need both AccessKey and SecretKey")
	case o.VirtualHost && o.Bucket != strings.ToLower(o.Bucket):
		// Host names ignore case, so the requests could reach another bucket.
		return nil, errors.New("virtual-host addresses need an S3 bucket without capital letters in its name")
	}
	server, err := parseEndpoint(o.Endpoint)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(server.Hostname()); err == nil && o.VirtualHost {
		return nil, errors.New("virtual-host addresses need an S3 endpoint with a host name, not with an IP address")
	}
	return server, nil
}

// parseEndpoint returns the URL of a server, or that of AWS if the endpoint is empty.
func parseEndpoint(endpoint string) (*url.URL, error) {
	if endpoint == "" {
		return &url.URL{Scheme: "https", Host: "s3.amazonaws.com"}, nil
	}
	bare := strings.TrimSuffix(endpoint, "/")
	if u, err := url.Parse(bare); err == nil && u.Hostname() != "" {
		if bare == "http://"+u.Host || bare == "https://"+u.Host {
			return u, nil
		}
	}
	return nil, errors.New("an S3 endpoint is http://HOST[:PORT] or https://HOST[:PORT], without credentials or a path")
}

// isCleanPath reports whether a path stays the same in servers and proxies that normalize paths.
func isCleanPath(path string) bool {
	return path != "." && fs.ValidPath(path) && printable(path) == path
}

// String returns the URL of the options, as [ParseURL] reads it.
func (o Options) String() string {
	if _, err := o.check(); err != nil {
		return "invalid options: " + err.Error() // a secret could be in any field
	}
	var query []string
	if o.Endpoint != "" {
		query = append(query, "endpoint="+o.Endpoint)
	}
	if o.Region != "" {
		query = append(query, "region="+o.Region)
	}
	if o.VirtualHost {
		query = append(query, "virtual-host=true")
	}
	u := url.URL{Scheme: "s3", Host: o.Bucket, Path: strings.Trim(o.Prefix, "/"), RawQuery: strings.Join(query, "&")}
	return strings.ReplaceAll(u.String(), "@", "%40")
}

// Format prints [Options.String] for all verbs.
func (o Options) Format(f fmt.State, verb rune) {
	fmt.Fprintf(f, fmt.FormatString(f, verb), o.String())
}

// LogValue returns [Options.String].
func (o Options) LogValue() slog.Value { return slog.StringValue(o.String()) }
