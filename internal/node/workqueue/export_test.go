package workqueue

// Waiting returns the number of calls of all groups that wait in a line.
func Waiting() int { return lines.Len() }
