#include "textflag.h"

// func prefetchHeads(data, entries []byte, base int64)
TEXT ·prefetchHeads(SB), NOSPLIT, $0-56
	MOVQ data_base+0(FP), AX
	SUBQ base+48(FP), AX
	MOVQ entries_base+24(FP), SI
	MOVQ entries_len+32(FP), CX

next:
	SUBQ       $20, CX      // size of an entry
	JLT        done
	MOVQ       (SI), DX     // physical offset, big endian
	BSWAPQ     DX
	PREFETCHT1 (AX)(DX*1)
	PREFETCHT1 39(AX)(DX*1) // last byte of the head
	ADDQ       $20, SI
	JMP        next

done:
	RET
