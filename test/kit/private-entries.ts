import { Session } from 'node:inspector/promises'

/** Counts the entries of the arrays, maps and sets in an object's private fields. Unlike the heap's size, it is exact. */
export async function privateEntries(inspected: object): Promise<number> {
  const session = new Session()
  session.connect()
  Reflect.set(globalThis, 'inspected', inspected)
  try {
    const { result } = await session.post('Runtime.evaluate', { expression: 'inspected' })
    const found: unknown = await session.post('Runtime.getProperties', {
      objectId: result.objectId!,
      ownProperties: true
    })
    const { privateProperties } = found as { privateProperties: { value?: { description?: string } }[] }
    // A collection is described as "Map(3)".
    return privateProperties.reduce(
      (sum, { value }) => sum + Number(value?.description?.match(/^\w+\((\d+)\)$/)?.[1] ?? 0),
      0
    )
  } finally {
    Reflect.deleteProperty(globalThis, 'inspected')
    session.disconnect()
  }
}
