/** Sets the wall clock to the time of a recording until the result is disposed. The clock keeps running. */
export function rewindClock(to: number): Disposable {
  const { now } = Date
  const offset = to - now()
  Date.now = () => now() + offset
  return {
    [Symbol.dispose]() {
      Date.now = now
    }
  }
}
