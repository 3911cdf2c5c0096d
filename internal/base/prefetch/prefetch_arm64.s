#include "textflag.h"

// func lines(b []byte)
TEXT ·lines(SB), NOSPLIT, $0-24
	MOVD b_base+0(FP), R0
	MOVD b_len+8(FP), R1
	ADD  R0, R1
	AND  $-64, R0 // size of a cache line

next:
	PRFM (R0), PLDL2KEEP
	ADD  $64, R0
	CMP  R1, R0
	BLO  next
	RET

// func records(data, entries []byte, first, sizeMask, step int64)
TEXT ·records(SB), NOSPLIT, $0-72
	MOVD data_base+0(FP), R0
	MOVD first+48(FP), R1
	ADD  R1, R0
	MOVD sizeMask+56(FP), R2
	MOVD step+64(FP), R3
	MOVD entries_base+24(FP), R4
	MOVD entries_len+32(FP), R5

next:
	SUBS  $20, R5   // size of an entry
	BLT   done
	MOVD  (R4), R6  // physical offset, big endian
	REV   R6, R6
	MOVWU 8(R4), R7 // size
	REVW  R7, R7
	AND   R2, R7
	ADD   R0, R6
	ADD   R7, R6
	PRFM  (R6), PLDL2KEEP
	ADD   R3, R6
	PRFM  (R6), PLDL2KEEP
	ADD   R3, R6
	PRFM  (R6), PLDL2KEEP
	ADD   $20, R4
	B     next

done:
	RET
