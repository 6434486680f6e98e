/** Field tags of value.proto. A tag combines the field number and the wire type. */

const VARINT = 0
const FIXED_64 = 1
const LENGTH = 2

export const NULL = (1 << 3) | VARINT
export const BOOLEAN = (2 << 3) | VARINT
export const INTEGER = (3 << 3) | VARINT
export const NUMBER = (4 << 3) | FIXED_64
export const TEXT = (5 << 3) | LENGTH
export const BYTES = (6 << 3) | LENGTH
export const LIST = (7 << 3) | LENGTH
export const OBJECT = (8 << 3) | LENGTH
export const INTEGERS = (9 << 3) | LENGTH
export const NUMBERS = (10 << 3) | LENGTH
export const DATE = (11 << 3) | FIXED_64
export const BIGINT = (12 << 3) | LENGTH
export const MAP = (13 << 3) | LENGTH
export const SET = (14 << 3) | LENGTH
export const UNDEFINED = (15 << 3) | VARINT

/** The items of a list, the names of an object, the keys of a map. */
export const FIRST = (1 << 3) | LENGTH
/** The values of an object and of a map. */
export const SECOND = (2 << 3) | LENGTH
