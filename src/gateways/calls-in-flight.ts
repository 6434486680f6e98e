import { MeshError } from '../../protocols/errors.ts'

/** Counts the calls that a gateway has accepted, so that a drain can refuse new calls and wait for the others. */
export class CallsInFlight {
  #count = 0
  #drained: PromiseWithResolvers<void> | undefined

  get busy(): boolean {
    return this.#count > 0
  }

  get isDraining(): boolean {
    return this.#drained !== undefined
  }

  /** Throws `ERR_OVERLOADED` during a drain. That code tells a caller that nothing ran and it may try elsewhere. */
  assertAccepting(): void {
    if (this.#drained === undefined) return
    throw new MeshError('ERR_OVERLOADED', 'The node is draining and did not start this call. Retry on another node.')
  }

  /** Counts a call until `end`. Throws like `assertAccepting`. */
  begin(): void {
    this.assertAccepting()
    this.continue()
  }

  /** Counts a request until `end`, also during a drain, because an accepted call may depend on it. */
  continue(): void {
    this.#count++
  }

  end(): void {
    if (--this.#count === 0) this.#drained?.resolve()
  }

  drain(): Promise<void> {
    this.#drained ??= Promise.withResolvers()
    if (this.#count === 0) this.#drained.resolve()
    return this.#drained.promise
  }
}
