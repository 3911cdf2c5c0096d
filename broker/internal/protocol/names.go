package protocol

import "strings"

// Topics, groups and progress stay until a client deletes them. So the broker accepts only names that RocketMQ accepts,
// which are the same in every file and on every system.

// ValidTopic reports whether a client may use a name for a topic. Source: TopicValidator.
func ValidTopic(name string) bool {
	if strings.HasPrefix(name, RetryPrefix) || strings.HasPrefix(name, DeadPrefix) {
		return ValidName(name, 255)
	}
	return ValidName(name, 127)
}

// ValidGroup reports the same for a group. The names of its retry topic and dead letter topic contain it.
func ValidGroup(name string) bool { return ValidName(name, 255-len(RetryPrefix)) }

// ValidName reports whether a name consists of 1 to maxBytes letters, digits and the characters _-%|.
func ValidName(name string, maxBytes int) bool {
	if name == "" || len(name) > maxBytes {
		return false
	}
	for _, c := range []byte(name) {
		switch {
		case '0' <= c && c <= '9', 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z':
		case c == '_', c == '-', c == '%', c == '|':
		default:
			return false
		}
	}
	return true
}
