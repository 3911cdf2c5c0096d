package message

import "github.com/warmlog/warmlog/internal/files/framing"

// Bits of SysFlag. Source: MessageSysFlag and CompressionType.
const (
	SysFlagCompressed      int32 = 0x1
	SysFlagTransactionMask int32 = 0xC
	SysFlagPrepared        int32 = framing.FlagPrepared // 0x4
	SysFlagCommit          int32 = 0x8
	SysFlagRollback        int32 = 0xC
	SysFlagBornHostV6      int32 = framing.FlagBornHostV6  // 0x10
	SysFlagStoreHostV6     int32 = framing.FlagStoreHostV6 // 0x20
	SysFlagInnerBatch      int32 = 0x80
	SysFlagCompressionMask int32 = 0x700 // 0 and 0x300 zlib, 0x100 LZ4 frame, 0x200 Zstandard
	SysFlagLZ4             int32 = 0x100
	SysFlagZstd            int32 = 0x200
	SysFlagZlib            int32 = 0x300
)

// Limits of the format, in bytes.
const (
	// MaxProperties is the maximum size of the encoded properties of a record.
	MaxProperties = framing.MaxProperties

	// MaxTopic is the maximum length of a topic that can be appended: it is the name of a directory.
	MaxTopic = 255
)
