/** Limits that the protocols of paged groups share. README.md specifies the formats. */

/** Frame kinds. Both use credit. */
export const Kind = { call: 0x10, reply: 0x11 } as const

/** The most bytes of a call or reply in one frame. It fits the smallest configurable frame. */
export const FRAME_BYTES = 60_000

/** The first byte of a log entry says which part of a command it holds. */
export const Fragment = { whole: 0, first: 1, middle: 2, last: 3 } as const

/** Bytes of a name, peer ID, id or key. */
export const MAX_TEXT_BYTES = 16_384
/** Pages that one call may ask for. */
export const MAX_PAGES = 256
/** Characters of an error's name, code or message. The rest is cut off. */
export const MAX_ERROR_CHARS = 4_096
