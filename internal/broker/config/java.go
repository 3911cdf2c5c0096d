package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file models how RocketMQ 5.3 reads the value of a key. It trims texts, but neither numbers nor booleans. It
// keeps its default, without a message, if it cannot parse a value. Source: MixAll.properties2Object, the setters and
// getters of BrokerConfig and MessageStoreConfig, and DefaultMessageStore.CleanCommitLogService.

// javaType is the type of the parameter of a key's setter.
type javaType int

const (
	javaString javaType = iota
	javaEnum
	javaBoolean
	javaInt
	javaLong
)

// javaKey describes a key as RocketMQ reads it.
type javaKey struct {
	is        javaType
	standard  string   // the default; empty: none
	words     []string // of a javaEnum
	low, high int      // the bounds of a javaInt, if high is not 0
}

// javaKeys has the keys of [Settings.Table] that RocketMQ reads from broker.conf.
var javaKeys = map[string]javaKey{
	"storePathRootDir":  {standard: "~/store"},
	"brokerClusterName": {standard: "DefaultCluster"},
	"brokerName":        {standard: "the host name"},
	"bindAddress":       {standard: "0.0.0.0"},
	"brokerIP1":         {},
	"brokerIP2":         {},
	"namesrvAddr":       {},
	"haMasterAddress":   {},
	"messageDelayLevel": {},

	roleKey:                     {is: javaEnum, standard: asyncMaster, words: []string{syncMaster, slave}},
	"flushDiskType":             {is: javaEnum, standard: "ASYNC_FLUSH", words: []string{"SYNC_FLUSH"}},
	"defaultMessageRequestMode": {is: javaEnum, standard: "PULL", words: []string{"POP"}},

	forciblyKey:                   {is: javaBoolean, standard: "true"},
	"enabledAppendPropCRC":        {is: javaBoolean, standard: "false"},
	"messageIndexEnable":          {is: javaBoolean, standard: "true"},
	"slaveReadEnable":             {is: javaBoolean, standard: "false"},
	"autoCreateTopicEnable":       {is: javaBoolean, standard: "true"},
	"autoCreateSubscriptionGroup": {is: javaBoolean, standard: "true"},
	"enablePropertyFilter":        {is: javaBoolean, standard: "false"},

	ageKey:                            {is: javaInt, standard: "72"},
	deleteAboveKey:                    {is: javaInt, standard: "85", low: 30, high: 85},
	refuseAboveKey:                    {is: javaInt, standard: "90", low: 35, high: 90},
	"diskMaxUsedSpaceRatio":           {is: javaInt, standard: "75", low: 10, high: 95},
	"listenPort":                      {is: javaInt, standard: "10911"},
	"haListenPort":                    {is: javaInt, standard: "the next port"},
	"mappedFileSizeCommitLog":         {is: javaInt, standard: "1073741824"},
	"accessMessageInMemoryMaxRatio":   {is: javaInt, standard: "40"},
	"inSyncReplicas":                  {is: javaInt, standard: "1"},
	"brokerPermission":                {is: javaInt, standard: "6"},
	"defaultTopicQueueNums":           {is: javaInt, standard: "8"},
	"defaultPopShareQueueNum":         {is: javaInt, standard: "-1"},
	"transactionCheckMax":             {is: javaInt, standard: "15"},
	"maxMessageSize":                  {is: javaInt, standard: "4194304"},
	"serverChannelMaxIdleTimeSeconds": {is: javaInt, standard: "120"},

	"brokerId":                 {is: javaLong, standard: "0"},
	"transactionTimeOut":       {is: javaLong, standard: "6000"},
	"transactionCheckInterval": {is: javaLong, standard: "30000"},
}

// read returns the value that RocketMQ uses. If that is not the value as it is written, why says what RocketMQ does.
func (k javaKey) read(p Property) (value, why string) {
	const unparsed = "cannot parse it"
	text, trimmed := p.asInJava(), trimAsJava(p.asInJava())
	switch {
	case p.Value == "" && k.is != javaBoolean && (k.is != javaString || k.standard == ""):
		return k.standard, ""
	case p.isHidden:
		return k.standard, "misses the key after a byte order mark or an invisible character"
	}
	switch k.is {
	case javaString:
		if trimmed == "" {
			return "", "does not take an empty text for the default"
		}
		if trimmed != p.Value {
			return trimmed, "reads the file as Latin-1"
		}
		return trimmed, ""
	case javaEnum:
		if trimmed != k.standard && !slices.Contains(k.words, trimmed) {
			return k.standard, unparsed
		}
		return trimmed, ""
	case javaBoolean:
		if value = strings.ToLower(text); value != "true" && value != "false" {
			return "false", "takes all but exactly true for false"
		}
		return value, ""
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || k.is == javaInt && n != int64(int32(n)) {
		return k.standard, unparsed
	}
	if k.high > 0 && k.bound(int(n)) != int(n) {
		return strconv.Itoa(k.bound(int(n))), fmt.Sprintf("keeps it between %d and %d", k.low, k.high)
	}
	return strconv.FormatInt(n, 10), ""
}

func (k javaKey) bound(n int) int { return min(max(n, k.low), k.high) }

// javaNumber returns the number that RocketMQ uses for a key of the type javaInt.
func javaNumber(all Properties, key string) int {
	p, _ := all.find(key)
	value, _ := javaKeys[key].read(p)
	n, _ := strconv.Atoi(value) // read has parsed it
	return n
}

// asInJava returns the value with the white space after it, and with the characters that Java decodes.
func (p Property) asInJava() string { return cmp.Or(p.inJava, p.Value) }

func trimAsJava(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return r <= ' ' })
}

func isTrueInJava(p Property) bool { return !p.isHidden && strings.EqualFold(p.asInJava(), "true") }
