// Command floor is the least work that a server of RocketMQ's protocol can do for a send: it reads each frame, finds
// the opaque in its JSON header, and answers with success. It stores nothing, so it has no messages for pulls.
//
// Its argument is the address to listen at. It exits at the end of its standard input.
package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
)

const (
	prefixBytes = 8         // the length of the rest of a frame; then the encoding and the length of its header
	maxFrame    = 256 << 10 // bytes, also of one read
)

// answerHead is the header of each answer, up to its opaque. It has the fields that clients require after a send.
const answerHead = `{"code":0,"extFields":{"msgId":"7F00000100002A9F0000000000000000",` +
	`"queueId":"0","queueOffset":"0"},"flag":1,"language":"GO","version":479,"opaque":`

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: floor ADDRESS")
	}
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the input, too
		os.Exit(0)
	}()
	for {
		conn, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			defer conn.Close()
			if err := serve(conn); !errors.Is(err, io.EOF) {
				log.Print(err)
			}
		}()
	}
}

// serve answers all complete frames of a read with one write. It returns the error that has ended the connection.
func serve(conn io.ReadWriter) error {
	buffer := make([]byte, maxFrame)
	var unread, answers []byte
	for {
		kept := copy(buffer, unread)
		n, err := conn.Read(buffer[kept:])
		if err != nil {
			return err
		}
		unread, answers = buffer[:kept+n], answers[:0]
		for len(unread) >= prefixBytes {
			size := 4 + int64(binary.BigEndian.Uint32(unread))
			if size < prefixBytes || size > maxFrame {
				return fmt.Errorf("a frame has %d bytes, must be %d to %d", size, prefixBytes, maxFrame)
			}
			if size > int64(len(unread)) {
				break
			}
			if answers, err = appendAnswer(answers, unread[:size]); err != nil {
				return err
			}
			unread = unread[size:]
		}
		if len(answers) > 0 {
			if _, err := conn.Write(answers); err != nil {
				return err
			}
		}
	}
}

func appendAnswer(answers, frame []byte) ([]byte, error) {
	headerBytes := int64(binary.BigEndian.Uint32(frame[4:])) // the first byte is the encoding, which is 0 for JSON
	if prefixBytes+headerBytes > int64(len(frame)) {
		return nil, errors.New("a frame has no JSON header")
	}
	_, rest, _ := bytes.Cut(frame[prefixBytes:][:headerBytes], []byte(`"opaque":`))
	digits := bytes.IndexAny(rest, ",}")
	if digits < 0 {
		return nil, errors.New("a header has no opaque")
	}
	size := uint32(len(answerHead) + digits + len("}"))
	answers = binary.BigEndian.AppendUint32(answers, 4+size)
	answers = binary.BigEndian.AppendUint32(answers, size)
	answers = append(answers, answerHead...)
	answers = append(answers, rest[:digits]...)
	return append(answers, '}'), nil
}
