/** The type of a step's value after it was stored. `jobs/worker/step-value.ts` has the rules at run time. */

/**
 * What `ctx.step()` returns for a value of type `T`. Plain data, bytes, typed arrays, `Date`, `Map` and `Set` are kept.
 * An object with `toJSON()` becomes that method's result, an error its plain form, and any other object loses its
 * methods.
 */
export type Stored<T> = unknown extends T
  ? T
  : T extends StoredData
    ? T
    : T extends (...args: never[]) => unknown
      ? undefined
      : // Plain data may have the fields of an error too, but only the type of a literal matches a `Record`.
        [T, keyof Error, T extends Record<string, unknown> ? 'literal' : 'class'] extends [Error, keyof T, 'class']
        ? (T extends { toJSON(): infer Json } ? StoredParts<Json> : unknown) &
            StoredParts<Pick<T, keyof T & ('name' | 'message' | 'code' | 'cause' | 'errors')>> & { stack?: never }
        : StoredParts<T extends { toJSON(): infer Json } ? Json : T>

/** The types that `Stored` leaves as they are. Matching them first spares recursive types the depth limit. */
export type StoredData =
  | string
  | number
  | boolean
  | bigint
  | null
  | undefined
  | void
  | Date
  | ArrayBuffer
  | ArrayBufferView
  | readonly StoredData[]
  | { readonly [key: string]: StoredData }
  // The AI SDK's messages and results allow this file part. Its URL returns as text, but a changed type would stop
  // every stored message from being passed to a model, including all those without such a part.
  | { type: 'url'; url: URL }

/** Applies `Stored` to the items or fields of `T`, and removes its methods. */
export type StoredParts<T> = unknown extends T
  ? T
  : T extends StoredData
    ? T
    : // Only a tuple is mapped. The compiler expands a mapped array at once, which never ends for a recursive type.
      T extends readonly [unknown?] | readonly [unknown, ...unknown[]] | readonly [...unknown[], unknown]
      ? { [Index in keyof T]: Stored<T[Index]> }
      : T extends (infer Item)[]
        ? Stored<Item>[]
        : T extends readonly (infer Item)[]
          ? readonly Stored<Item>[]
          : T extends Map<infer Key, infer Item>
            ? Map<Stored<Key>, Stored<Item>>
            : T extends ReadonlyMap<infer Key, infer Item>
              ? ReadonlyMap<Stored<Key>, Stored<Item>>
              : T extends Set<infer Item>
                ? Set<Stored<Item>>
                : T extends ReadonlySet<infer Item>
                  ? ReadonlySet<Stored<Item>>
                  : { [Key in keyof T as StoredKey<Key, T[Key]>]: Stored<T[Key]> }

/** `Key`, unless its field is a method. */
export type StoredKey<Key, Field> = [Field] extends [StoredData]
  ? Key
  : [Field] extends [((...args: never[]) => unknown) | undefined]
    ? never
    : Key
