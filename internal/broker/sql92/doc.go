// Package sql92 selects messages by a condition on their properties, in RocketMQ's subset of SQL92:
//
//	TAGS IN ('paid', 'sent') AND (amount BETWEEN 10 AND 99 OR region IS NULL)
//
// The operators, from the highest precedence to the lowest:
//
//	NOT  +  -                       with one operand, so write NOT (a = 1)
//	<  <=  >  >=  [NOT] BETWEEN     numbers
//	[NOT] IN, CONTAINS, STARTSWITH, ENDSWITH    strings; same precedence as <
//	=  <>  IS [NOT] NULL
//	AND
//	OR
//
// A missing property is NULL, and logic is three-valued. A message matches if the condition is TRUE.
//
// A property is converted to the type of the constant that it is compared with: a 32-bit integer if the constant is one,
// else a 64-bit integer or a floating-point number. If a conversion fails, the message does not match, whatever the rest of
// the condition is. So a > 1 rejects the value 1.5, and a > 1.0 accepts it.
//
// RocketMQ ignores the text after a complete condition, and so does [Parse], with one exception. RocketMQ reads a LIKE 'x'
// as the condition a, which is never true, so that the consumer skips all messages. Parse returns [ErrOperator]. It also
// limits a condition to 128 different properties and 256 levels of nesting.
//
// Source: rocketmq-filter 5.3.3. FuzzSQL92 in tests/interop compares the two.
package sql92
