// Package disktest gives tests small disks, which can be filled, frozen and replaced: ext4, XFS and btrfs in image
// files, and tmpfs. For benchmarks it has a disk with the limits of a cloud volume.
package disktest
