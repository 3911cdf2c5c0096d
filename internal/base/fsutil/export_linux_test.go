package fsutil

// FileIDWithoutBirth is what FileID returns without statx.
var FileIDWithoutBirth = fileIDWithoutBirth
