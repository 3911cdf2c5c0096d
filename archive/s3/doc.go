// Package s3 keeps an archive in Amazon S3 or in a compatible server. Only a program that imports it links minio-go.
//
// Invariant: an object counts as missing only if the server has answered NoSuchKey, and a list is either complete or
// ends with an error.
//
// # Credentials
//
// The first of these sources that is configured supplies the credentials. Requests are never anonymous.
//
//  1. The keys in [Options].
//  2. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN.
//  3. The profile AWS_PROFILE in ~/.aws/credentials and ~/.aws/config, or in AWS_SHARED_CREDENTIALS_FILE and
//     AWS_CONFIG_FILE. It may have keys, a credential_process or a single sign-on. Its role_arn, region and endpoint
//     are ignored.
//  4. The role of a web identity: AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, at AWS_ENDPOINT_URL_STS if that is set.
//  5. The role of a container: AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI.
//  6. The role of an EC2 instance, unless AWS_EC2_METADATA_DISABLED is true. AWS_EC2_METADATA_SERVICE_ENDPOINT replaces
//     the address of its service.
//
// A call renews temporary credentials after half of their life, and others after a minute. A renewal fails after 90
// seconds at the latest, even if its source cannot be interrupted, such as a file on a dead network mount. The next one
// runs unless 100 such attempts still hang.
//
// # A credential_process
//
// The command runs without a shell, so variables and ~ are not expanded. Put double or single quotes around a path, an
// argument or a value after = that contains a space, # or ;. The process gets no input. Its error output is discarded,
// and errors quote neither the command nor its output. It may print 1 MiB.
//
// After a minute the process is killed together with its process group. The group is also killed if a child keeps the
// output open for 5 seconds after the end of the process. If the program runs in the foreground of a terminal, the
// process gets no group of its own, because it could then not ask for a password. Its children then keep running, but
// they do not delay the next renewal.
//
// # The bucket
//
// A store needs s3:GetObject, s3:PutObject and s3:DeleteObject below its prefix, and s3:ListBucket on the bucket.
// Without the last one, S3 also reports a missing object as denied. At AWS, name the region or allow
// s3:GetBucketLocation. SeaweedFS creates a missing bucket at the Put of an administrator, and denies that of others.
//
// Reads and lists must show all completed writes and deletions. S3 guarantees that, but a cache in front of it or a
// replica of the bucket does not. Conditional writes are not needed.
//
// No lifecycle rule may expire current objects below the prefix: the store deletes them itself. Nor may a rule move
// them to a class that needs a restore before a read, such as Glacier Deep Archive. With versioning, a deletion only
// hides an object. Add a rule that expires noncurrent versions and delete markers, or deleted messages stay for ever.
//
// # Requests
//
// Put, Get and Delete are one request each, and List is one for each page of up to 1,000 keys. The store repeats failed
// calls, so this package does not. Put sends Content-MD5, by which the server refuses corrupt bytes. S3 accepts 5 GB in
// one PUT, far more than an object has, so there are no multipart uploads whose parts could be left behind.
//
// The address of an object is HOST/BUCKET/KEY, except at AWS, Google Cloud and Alibaba Cloud. For another provider
// that requires BUCKET.HOST/KEY, set [Options.VirtualHost], or virtual-host=true in the URL. DNS and the certificate of
// the server must then cover that name. If DNS lacks the name of a missing bucket, calls fail as in an outage.
//
// Source: the user guide and the API reference of Amazon S3.
//
// # Servers
//
// The tests use SeaweedFS 4.18. Its release 4.09 ignores Content-MD5, and repeats keys in lists of several pages. The
// server of rclone 1.73 is not suitable: it shows partly written objects, and concurrent uploads can lose one.
package s3
