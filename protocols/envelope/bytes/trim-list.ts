/** V8 reserves 17 slots for a list when its first item is pushed. */
const FIRST_CAPACITY = 17
/** Shorter input cannot have enough lists for their spare slots to matter. */
const LARGE_INPUT_BYTES = 16_384

/** Returns a short list without its spare slots, which would triple the memory of data with many such lists. */
export function trimList<T>(items: T[], inputBytes: number): T[] {
  return inputBytes > LARGE_INPUT_BYTES && items.length < FIRST_CAPACITY ? items.slice() : items
}
