//go:build !purego

#include "textflag.h"

// func unmask(p []byte, mask uint32)
TEXT ·unmask(SB), NOSPLIT, $0-28
	MOVQ p_len+8(FP), CX
	CMPQ CX, $32
	JLT  portable
	CMPB ·hasAVX2(SB), $0
	JEQ  portable

	MOVQ p_base+0(FP), SI
	MOVL mask+24(FP), AX
	LEAQ -32(SI)(CX*1), DI
	VMOVD AX, X0
	VPBROADCASTD X0, Y0

	// The last 32 bytes, at DI, are computed first and written last, so they may overlap with the preceding ones.
	SHLL  $3, CX
	RORL  CX, AX
	VMOVD AX, X1
	VPBROADCASTD X1, Y1
	VPXOR (DI), Y1, Y1

	LEAQ -32(DI), DX
	CMPQ SI, DX
	JHS  rest

pair:
	VPXOR   (SI), Y0, Y2
	VPXOR   32(SI), Y0, Y3
	VMOVDQU Y2, (SI)
	VMOVDQU Y3, 32(SI)
	ADDQ    $64, SI
	CMPQ    SI, DX
	JLO     pair

rest:
	CMPQ    SI, DI
	JHS     last
	VPXOR   (SI), Y0, Y2
	VMOVDQU Y2, (SI)

last:
	VMOVDQU Y1, (DI)
	VZEROUPPER
	RET

portable:
	JMP ·unmaskWords(SB)
