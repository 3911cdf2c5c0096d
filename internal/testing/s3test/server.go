// Package s3test runs SeaweedFS as an S3 server for tests and benchmarks, and has a proxy that makes it slow or
// unreachable.
//
// Invariant: the server listens only on the loopback interface and sends no telemetry. Its clients get explicit
// credentials, so they never look for a role.
package s3test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/archive/s3"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	region    = "us-east-1"
	userKey   = "test-user-key"
	adminKey  = "test-admin-key"
	secretKey = "test-secret-key"

	// Tests are no administrators, whose uploads would create a missing bucket.
	identities = `{"identities": [
		{"name": "admin", "actions": ["Admin"],
			"credentials": [{"accessKey": "` + adminKey + `", "secretKey": "` + secretKey + `"}]},
		{"name": "user", "actions": ["Read", "Write", "List"],
			"credentials": [{"accessKey": "` + userKey + `", "secretKey": "` + secretKey + `"}]}]}`
)

// Server is a running SeaweedFS.
type Server struct {
	// Endpoint is the URL of its S3 service.
	Endpoint string

	admin   *minio.Client
	buckets atomic.Int64
}

// Start starts a server, and kills it when the test ends. It skips the test if SeaweedFS is
// not installed. A start takes up to 20 seconds, most of them idle, so subtests should share a server.
func Start(t testing.TB) *Server {
	t.Helper()
	if _, err := exec.LookPath("weed"); err != nil {
		t.Skip("needs weed in PATH: conda-forge's package is seaweedfs")
	}
	cmd, address := command(t)
	weed := testproc.Start(t, cmd)
	admin, err := minio.New(address, &minio.Options{
		Creds: credentials.NewStaticV4(adminKey, secretKey, ""), Region: region, MaxRetries: 1,
		Transport: &http.Transport{DisableKeepAlives: true},
	})
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), waitfor.Limit)
	defer cancel()
	upload := func() error {
		weed.WantRunning()
		_ = admin.MakeBucket(ctx, "probe", minio.MakeBucketOptions{}) // an earlier attempt may have created it
		_, err := admin.PutObject(ctx, "probe", "probe", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		return err
	}
	waitfor.Success(t, "the first upload to SeaweedFS", upload)
	// Release 4.18 then delays or fails uploads until it is 15 seconds old. Source: pull request 9092 of SeaweedFS.
	waitfor.Success(t, "the second upload to SeaweedFS", upload)
	return &Server{Endpoint: "http://" + address, admin: admin}
}

// command prepares the files and ports of a server, and returns the address of its S3 service.
func command(t testing.TB) (cmd *exec.Cmd, address string) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600))
	cmd = exec.Command("weed", "-logtostderr", "server", "-dir="+dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.peers=none",
		"-volume.max=1000", "-volume.minFreeSpace=0", // a volume takes space only as it fills
		"-s3", "-s3.config=s3.json", "-s3.iam=false", "-s3.port.iceberg=0")
	cmd.Dir = dir
	// The server would read settings and AWS keys from the environment and the home of the user.
	cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir, "AWS_EC2_METADATA_DISABLED=true",
		"WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	for _, service := range []string{"master", "volume", "filer", "s3"} {
		port, grpcPort := freePort(t), freePort(t)
		cmd.Args = append(cmd.Args, "-"+service+".port="+port, "-"+service+".port.grpc="+grpcPort)
		address = "127.0.0.1:" + port
		t.Cleanup(func() { // these sockets ignore TMPDIR
			_ = os.Remove("/tmp/seaweedfs-" + service + "-" + port + ".sock")
			_ = os.Remove("/tmp/seaweedfs-" + service + "-grpc-" + grpcPort + ".sock")
		})
	}
	return cmd, address
}

func freePort(t testing.TB) string {
	_, port, err := net.SplitHostPort(testport.Address(t))
	must(t, err)
	return port
}

// NewBucket creates an empty bucket, and returns its options with credentials. Their String is its URL.
func (s *Server) NewBucket(t testing.TB) s3.Options {
	t.Helper()
	name := fmt.Sprintf("bucket-%d", s.buckets.Add(1))
	waitfor.Call(t, "a new bucket", func(ctx context.Context) error {
		return s.admin.MakeBucket(ctx, name, minio.MakeBucketOptions{})
	})
	return s3.Options{Bucket: name, Endpoint: s.Endpoint, Region: region, AccessKey: userKey, SecretKey: secretKey}
}

// Open is [s3.New] for a test.
func Open(t testing.TB, o s3.Options) archive.Bucket {
	t.Helper()
	b, err := s3.New(o)
	must(t, err)
	return b
}

// Env returns the variables that give a child process the credentials for the buckets of a [Server].
func Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + userKey, "AWS_SECRET_ACCESS_KEY=" + secretKey, "AWS_SESSION_TOKEN=",
		"AWS_EC2_METADATA_DISABLED=true"}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
