/**
 * Flags of an encoded causal stamp: `head [epoch] [number previous] change…`. See README.md, "Block".
 *
 * Both ends keep a dependency table, so a stamp carries only the changes since the previous one on its stream. This is
 * safe because a message also follows the dependencies of its predecessor. A stamp takes one byte between two isolated
 * hosts. It takes three for a round-robin sender, whose dependencies all advance by the same amount.
 */
export const Head = { epoch: 0x01, numbers: 0x02, repeat: 0x04 } as const
/** Multiplier of the change count, which is stored above the three flag bits. */
export const HEAD_SHIFT = 8
