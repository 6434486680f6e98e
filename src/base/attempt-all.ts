/**
 * Calls a function for every item, even if some calls throw, so one failure cannot lose unrelated work. Errors are
 * rethrown at the end.
 */
export function attemptAll<T>(items: Iterable<T>, action: (item: T) => void): void {
  let errors: unknown[] | undefined
  for (const item of items) {
    try {
      action(item)
    } catch (error) {
      if (errors === undefined) errors = [error]
      else errors.push(error)
    }
  }
  if (errors !== undefined)
    throw errors.length === 1 ? errors[0] : new AggregateError(errors, 'Several callbacks failed.')
}
