// Package fastjson converts the JSON that RocketMQ writes, in config/*.json and in some answers, to standard JSON, and
// writes it. All functions may be called concurrently.
//
// # The dialect
//
// RocketMQ uses fastjson 1.2.69 (release 4.9.7), 1.2.83 (5.3.3) and fastjson2 2.0.59 (5.5.0). Their output differs from
// standard JSON in one point: the names in a map with integer keys have no quotes.
//
//	written    {"offsetTable":{"T@g":{0:10,-1:20}}}
//	standard   {"offsetTable":{"T@g":{"0":10,"-1":20}}}
//	                                  ^ ^    ^  ^  the only bytes that are added
//
// Their readers also accept single quotes, comments, a byte order mark, trailing commas and zero bytes. No release
// writes these, and accepting them would hide corruption: here they are errors. So are other types of keys, as in the
// answer to GET_CONSUME_STATS, which no configuration file has. The reader of a file removes its byte order mark.
//
// # Limits
//
// Time and memory are linear in the length of the text. encoding/json refuses more than 10,000 levels of nesting.
package fastjson
