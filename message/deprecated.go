package message

// DamageError is the same type as [CorruptionError].
//
// Deprecated: Use [CorruptionError].
type DamageError = CorruptionError

// ErrDamaged is the same error as [ErrCorrupt].
//
// Deprecated: Use [ErrCorrupt].
var ErrDamaged = ErrCorrupt

// PropInnerNum is the property with the number of messages in an inner batch.
//
// Deprecated: The store does not use this property. Pass RocketMQ's name "INNER_NUM" to [View.Property].
const PropInnerNum = "INNER_NUM"

// SysFlagMultiTags is the bit of SysFlag for a message with several tags.
//
// Deprecated: The store does not use this bit. Use RocketMQ's value 0x2 (MessageSysFlag.MULTI_TAGS_FLAG).
const SysFlagMultiTags int32 = 0x2

// SysFlagNeedUnwrap is the bit of SysFlag for an inner batch that the client has to unpack.
//
// Deprecated: The store does not use this bit. Use RocketMQ's value 0x40 (MessageSysFlag.NEED_UNWRAP_FLAG).
const SysFlagNeedUnwrap int32 = 0x40
