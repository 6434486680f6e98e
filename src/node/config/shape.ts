/** Walks the configuration schema to list its keys. */

/** The properties under which Valibot nests the schemas of objects, arrays, records, optionals and lazy values. */
export interface Shape {
  readonly type?: string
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

function unwrap(schema: Shape | undefined): Shape {
  return schema?.wrapped === undefined ? (schema ?? {}) : unwrap(schema.wrapped)
}
