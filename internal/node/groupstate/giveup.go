package groupstate

// GiveUpCode is the code of the request to give a source up. RocketMQ does not use it. The request has the fields node
// and force, and the body of its answer is a list of sources.Loss.
const GiveUpCode = 22350

// RemoveNodeCode is the code of the request to remove a node from its group. RocketMQ does not use it. The request has
// the field node, with a name or an address.
const RemoveNodeCode = 22351
