// Package s3 keeps an archive in Amazon S3 or in a compatible server. Only a program that imports it links minio-go and
// the AWS SDK.
//
// Invariant: an object counts as missing only if the server has answered NoSuchKey, and a list is either complete or
// ends with an error.
//
// # Credentials
//
// The keys in [Options] come first. Without them, the AWS SDK looks for credentials as it does for other programs: in
// AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in the profiles of ~/.aws, and in the role of a web identity, a
// container or an EC2 instance. Requests are never anonymous.
//
// A call renews temporary credentials after half of their life, and others after a minute. It does not wait for that
// while the old ones are valid.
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
