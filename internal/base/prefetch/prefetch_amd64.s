#include "textflag.h"

// func lines(b []byte)
TEXT ·lines(SB), NOSPLIT, $0-24
	MOVQ b_base+0(FP), AX
	MOVQ b_len+8(FP), CX
	ADDQ AX, CX
	ANDQ $-64, AX // size of a cache line

next:
	PREFETCHT1 (AX)
	ADDQ       $64, AX
	CMPQ       AX, CX
	JCS        next
	RET

// func records(data, entries []byte, first, sizeMask, step int64)
TEXT ·records(SB), NOSPLIT, $0-72
	MOVQ data_base+0(FP), AX
	ADDQ first+48(FP), AX
	MOVQ sizeMask+56(FP), R8
	MOVQ step+64(FP), BX
	MOVQ entries_base+24(FP), SI
	MOVQ entries_len+32(FP), CX

next:
	SUBQ       $20, CX   // size of an entry
	JLT        done
	MOVQ       (SI), DX  // physical offset, big endian
	BSWAPQ     DX
	MOVL       8(SI), DI // size
	BSWAPL     DI
	ANDQ       R8, DI
	ADDQ       AX, DX
	ADDQ       DI, DX
	PREFETCHT1 (DX)
	PREFETCHT1 (DX)(BX*1)
	PREFETCHT1 (DX)(BX*2)
	ADDQ       $20, SI
	JMP        next

done:
	RET
