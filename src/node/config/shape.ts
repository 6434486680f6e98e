/** Walks the configuration schema to list its keys and convert values. */

/** The properties under which Valibot nests the schemas of objects, arrays, records, optionals and lazy values. */
export interface Shape {
  readonly type?: string
  readonly message?: unknown
  readonly options?: readonly unknown[]
  readonly entries?: Readonly<Record<string, Shape>>
  readonly item?: Shape
  readonly value?: Shape
  readonly wrapped?: Shape
  readonly getter?: (input: unknown) => Shape
}

interface Step {
  readonly key: unknown
  readonly value: unknown
}

/** The keys of the object schema at `path`, or none if it is not an object. */
export function keysAt(root: Shape, path: readonly Step[]): string[] {
  const end = path.reduce<Shape | undefined>((schema, { key, value }) => {
    const { entries, item, value: each } = unwrap(schema)
    const inner = entries?.[String(key)] ?? item ?? each
    return inner?.getter?.(value) ?? inner
  }, root)
  return Object.keys(unwrap(end).entries ?? {})
}

/** Yields every leaf key, such as `limits.messageBytes`, with its schema. */
export function* settingsIn(root: Shape, prefix = ''): Generator<[key: string, shape: Shape]> {
  for (const [name, schema] of Object.entries(unwrap(root).entries ?? {})) {
    const shape = unwrap(schema)
    if (shape.entries === undefined) yield [prefix + name, shape]
    else yield* settingsIn(shape, `${prefix}${name}.`)
  }
}

/** Applies `convert` to each primitive that the schema describes. Objects are copied only if a member changes. */
export function mapValues(
  schema: Shape,
  value: unknown,
  convert: (value: unknown, shape: Shape, path: readonly string[]) => unknown,
  path: readonly string[] = []
): unknown {
  const shape = unwrap(schema)
  if (shape.getter !== undefined) return mapValues(shape.getter(value), value, convert, path)
  if (typeof value !== 'object' || value === null) return convert(value, shape, path)
  const { entries, item, value: each } = shape
  const changes = Object.entries(value).flatMap(([key, member]) => {
    const inner = entries?.[key] ?? item ?? each
    const converted = inner === undefined ? member : mapValues(inner, member, convert, [...path, key])
    return Object.is(converted, member) ? [] : [[key, converted]]
  })
  if (changes.length === 0) return value
  const changed = Object.fromEntries(changes)
  return Array.isArray(value) ? Object.assign([...value], changed) : { ...value, ...changed }
}

function unwrap(schema: Shape | undefined): Shape {
  return schema?.wrapped === undefined ? (schema ?? {}) : unwrap(schema.wrapped)
}
