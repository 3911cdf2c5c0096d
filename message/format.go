package message

import _ "github.com/warmlog/warmlog/internal/base/only64" // offsets index slices

// Magic numbers, the second 4-byte field of a record and of a blank.
const (
	MagicV1    uint32 = 0xDAA320A7 // topic length in 1 byte
	MagicV2    uint32 = 0xDAA320AB // topic length in 2 bytes
	MagicBlank uint32 = 0xCBD43194 // end of a full segment
)

// Bits of SysFlag. Source: MessageSysFlag and CompressionType.
const (
	SysFlagCompressed      int32 = 0x1
	SysFlagTransactionMask int32 = 0xC
	SysFlagPrepared        int32 = 0x4
	SysFlagCommit          int32 = 0x8
	SysFlagRollback        int32 = 0xC
	SysFlagBornHostV6      int32 = 0x10
	SysFlagStoreHostV6     int32 = 0x20
	SysFlagInnerBatch      int32 = 0x80
	SysFlagCompressionMask int32 = 0x700 // 0 and 0x300 zlib, 0x100 LZ4 frame, 0x200 Zstandard
	SysFlagLZ4             int32 = 0x100
	SysFlagZstd            int32 = 0x200
	SysFlagZlib            int32 = 0x300
)

// Sizes and limits of the format, in bytes.
const (
	// BlankSize is the size of the header of a blank. Each record leaves this much of its segment free, so that a blank
	// always fits.
	BlankSize = 8

	// MinSize is the size of the smallest record: V1, IPv4 hosts, empty body and topic.
	MinSize = minHeader + 1 + 2

	// MaxProperties is the maximum size of the encoded properties of a record.
	MaxProperties = 32767

	// MaxTopicV1 is the maximum length of a topic in a version 1 record: its length is a signed byte.
	MaxTopicV1 = 127

	// MaxTopic is the maximum length of a topic that can be appended: it is the name of a directory.
	MaxTopic = 255
)

// Offsets of the fields before the first host, and the sizes of a host.
const (
	atMagic         = 4
	atBodyCRC       = 8
	atQueueID       = 12
	atFlag          = 16
	atQueueOffset   = 20
	atPhysical      = 28
	atSysFlag       = 36
	atBornTimestamp = 40
	atBornHost      = 48

	hostV4 = 8
	hostV6 = 20

	// minHeader is the offset of the body in a record with two IPv4 hosts.
	minHeader = 72 + 2*hostV4

	// HeaderSize is the largest offset of a body: with two IPv6 hosts.
	HeaderSize = 72 + 2*hostV6
)

// bodyAt returns the offset of the body, which follows its length.
func bodyAt(sysFlag int32) int {
	return minHeader + (hostV6-hostV4)*int(sysFlag>>4&1+sysFlag>>5&1) // SysFlagBornHostV6 and SysFlagStoreHostV6
}

// bornHostSize returns the size of the born host.
func bornHostSize(sysFlag int32) int {
	if sysFlag&SysFlagBornHostV6 != 0 {
		return hostV6
	}
	return hostV4
}
