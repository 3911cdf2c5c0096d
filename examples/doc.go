// Package examples has a complete program in each of its directories. Their tests run and kill them.
//
// To write a broker, begin with httpbroker.
package examples
