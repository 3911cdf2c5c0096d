// Package examples has a complete program in each of its directories. Its tests build, run and kill them.
package examples
