#include "textflag.h"

// Source: Gopal et al., Fast CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction, Intel 2009.
//
// A fold multiplies 128 bits so that they can be added to those n bits later, and the checksum stays the same. Its
// factors are x^(n+32) and x^(n-32) modulo the polynomial, bit-reflected and shifted left by one.
DATA by1024<>+0(SB)/8, $0x1e88ef372
DATA by1024<>+8(SB)/8, $0x14a7fe880
GLOBL by1024<>(SB), RODATA, $16
DATA by512<>+0(SB)/8, $0x154442bd4
DATA by512<>+8(SB)/8, $0x1c6e41596
GLOBL by512<>(SB), RODATA, $16
DATA by256<>+0(SB)/8, $0x0f1da05aa
DATA by256<>+8(SB)/8, $0x15a546366
GLOBL by256<>(SB), RODATA, $16
DATA by128<>+0(SB)/8, $0x1751997d0
DATA by128<>+8(SB)/8, $0x0ccaa009e
GLOBL by128<>(SB), RODATA, $16

// x^64 modulo the polynomial; the polynomial; x^64 divided by it.
DATA reduce<>+0(SB)/8, $0x163cd6124
DATA reduce<>+8(SB)/8, $0x1db710641
DATA reduce<>+16(SB)/8, $0x1f7011641
GLOBL reduce<>(SB), RODATA, $24

// The 16 bytes at n make VPSHUFB shift left by 16-n bytes, and those at 16+n right by n bytes.
DATA shifts<>+0(SB)/8, $0x8080808080808080
DATA shifts<>+8(SB)/8, $0x8080808080808080
DATA shifts<>+16(SB)/8, $0x0706050403020100
DATA shifts<>+24(SB)/8, $0x0f0e0d0c0b0a0908
DATA shifts<>+32(SB)/8, $0x8080808080808080
DATA shifts<>+40(SB)/8, $0x8080808080808080
GLOBL shifts<>(SB), RODATA, $48

// FOLD folds sum onto next, and leaves the result in sum.
#define FOLD(factors, next, sum, scratch) \
	VPCLMULQDQ $0x00, factors, sum, scratch \
	VPCLMULQDQ $0x11, factors, sum, sum     \
	VPXOR      next, scratch, scratch       \
	VPXOR      scratch, sum, sum

// func fold(b []byte) uint32
TEXT ·fold(SB), NOSPLIT, $0-28
	MOVQ  b_base+0(FP), SI // the next byte
	MOVQ  b_len+8(FP), CX  // the bytes from there on
	MOVL  $-1, AX
	VMOVD AX, X7           // the initial value, and a mask of 32 bits
	VPXOR (SI), Y7, Y0
	ADDQ  $32, SI
	SUBQ  $32, CX

	VBROADCASTI128 by256<>(SB), Y6
	CMPQ           CX, $96
	JB             rest32

	// Four sums hide the latency of the multiplication.
	VMOVDQU        (SI), Y1
	VMOVDQU        32(SI), Y2
	VMOVDQU        64(SI), Y3
	VBROADCASTI128 by1024<>(SB), Y5
	ADDQ           $96, SI
	SUBQ           $96, CX
	JMP            rest128

next128:
	FOLD(Y5, (SI), Y0, Y4)
	FOLD(Y5, 32(SI), Y1, Y4)
	FOLD(Y5, 64(SI), Y2, Y4)
	FOLD(Y5, 96(SI), Y3, Y4)
	ADDQ $128, SI
	SUBQ $128, CX

rest128:
	CMPQ           CX, $128
	JAE            next128
	VBROADCASTI128 by512<>(SB), Y5
	FOLD(Y5, Y2, Y0, Y4)
	FOLD(Y5, Y3, Y1, Y4)
	FOLD(Y6, Y1, Y0, Y4)
	JMP            rest32

next32:
	FOLD(Y6, (SI), Y0, Y4)
	ADDQ $32, SI
	SUBQ $32, CX

rest32:
	CMPQ         CX, $32
	JAE          next32
	VEXTRACTI128 $1, Y0, X1
	VMOVDQU      by128<>(SB), X6
	FOLD(X6, X1, X0, X4)
	CMPQ         CX, $16
	JB           rest1
	FOLD(X6, (SI), X0, X4)
	ADDQ         $16, SI
	SUBQ         $16, CX

rest1:
	// Fold the first CX bytes of the sum onto its other bytes, which the last CX bytes of b follow.
	TESTQ     CX, CX
	JZ        done
	LEAQ      shifts<>(SB), AX
	VMOVDQU   16(AX)(CX*1), X2
	VPSHUFB   X2, X0, X1
	VPBLENDVB X2, -16(SI)(CX*1), X1, X1
	VPSHUFB   (AX)(CX*1), X0, X0
	FOLD(X6, X1, X0, X4)

done:
	// Reduce 128 bits to 96, to 64, and with Barrett's method to 32.
	VPCLMULQDQ $0x10, X6, X0, X1
	VPSRLDQ    $8, X0, X0
	VPXOR      X1, X0, X0
	VMOVDQU    reduce<>(SB), X6
	VPAND      X7, X0, X1
	VPCLMULQDQ $0x00, X6, X1, X1
	VPSRLDQ    $4, X0, X0
	VPXOR      X1, X0, X0
	VMOVDQU    reduce<>+8(SB), X6
	VPAND      X7, X0, X1
	VPCLMULQDQ $0x10, X6, X1, X1
	VPAND      X7, X1, X1
	VPCLMULQDQ $0x00, X6, X1, X1
	VPXOR      X1, X0, X0
	VPEXTRD    $1, X0, AX
	VZEROUPPER
	NOTL       AX
	MOVL       AX, ret+24(FP)
	RET

// func hasVPCLMULQDQ() bool
TEXT ·hasVPCLMULQDQ(SB), NOSPLIT, $0-1
	MOVL  $7, AX
	XORL  CX, CX
	CPUID
	BTL   $10, CX
	SETCS ret+0(FP)
	RET
