// Package disktest gives tests small disks, which can be filled, frozen and replaced: ext4, XFS and btrfs in image
// files, and tmpfs.
package disktest
