/** Marks the errors that a handler's wrong argument to `ctx` causes. A retry would repeat them, so they fail its job. */

const marked = new WeakSet<object>()

export function wrongArgument<E>(error: E): E {
  if (typeof error === 'object' && error !== null) marked.add(error)
  return error
}

/** Marks what `check` throws. */
export function checkArguments<T>(check: () => T): T {
  try {
    return check()
  } catch (error) {
    throw wrongArgument(error)
  }
}

const CODES: readonly unknown[] = ['ERR_CONFIG', 'ERR_UNREPRESENTABLE', 'ERR_MESSAGE_TOO_LARGE']

/** For the `catch` of an operation that validates its arguments, and may also fail for other reasons. */
export function markAndRethrow(error: unknown): never {
  throw CODES.includes((error as { code?: unknown } | undefined)?.code) ? wrongArgument(error) : error
}

export function isWrongArgument(error: unknown): boolean {
  return marked.has(error as object)
}
