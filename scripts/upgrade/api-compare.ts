import type { ApiSnapshot, Call, Shape, TypeRef } from './api-snapshot.ts'

type ObjectShape = Extract<Shape, { kind: 'object' }>

/**
 * Lists the changes that can break a program written for `released`. Additions pass: new exports, properties,
 * overloads, optional parameters and union members, such as a new event kind or error code.
 */
export function breakingChanges(released: ApiSnapshot, current: ApiSnapshot): string[] {
  const comparison = new Comparison(released.types, current.types)
  return Object.entries(released.exports).flatMap(([name, before]) => {
    const after = current.exports[name]
    const problem = after === undefined ? ' was removed' : comparison.compare(before, after, 'either')
    return problem === undefined ? [] : [name + problem]
  })
}

/** Whether user code supplies values of a type or receives them. This is unknown for an exported type by itself. */
type Direction = 'input' | 'output' | 'either'

/** Each method returns the path to the first incompatibility, or undefined if there is none. */
class Comparison {
  readonly #before: readonly Shape[]
  readonly #after: readonly Shape[]
  readonly #results = new Map<string, string | undefined>()

  constructor(before: readonly Shape[], after: readonly Shape[]) {
    this.#before = before
    this.#after = after
  }

  compare(before: TypeRef, after: TypeRef, direction: Direction): string | undefined {
    const key = JSON.stringify([before, after, direction])
    if (!this.#results.has(key)) {
      // A recursive type is assumed to match while it is being compared.
      this.#results.set(key, undefined)
      this.#results.set(key, this.#unions(membersOf(before, this.#before), membersOf(after, this.#after), direction))
    }
    return this.#results.get(key)
  }

  #unions(before: TypeRef[], after: TypeRef[], direction: Direction): string | undefined {
    const empty = ['undefined', 'null'].find((type) => after.includes(type) && !before.includes(type))
    if (direction === 'output' && empty !== undefined) return ` may now be ${empty}`
    return matchEach(before, after, (old, now) => this.#single(old, now, direction))
  }

  #single(before: TypeRef, after: TypeRef, direction: Direction): string | undefined {
    if (before === 'void' && direction === 'output') return undefined
    if (before === 'unknown' && after === 'any') return undefined
    // The snapshot has no defaults of type parameters. test/types checks that such a result still defaults to `any`.
    if (before === 'any' && after === 'generic') return undefined
    if (typeof before === 'string') return before === after ? undefined : ` is no longer ${before}`
    const old = this.#before[before]!
    const now = typeof after === 'number' ? this.#after[after] : undefined
    if (old.kind === 'object' && now?.kind === 'object') return this.#objects(old, now, direction)
    if (old.kind !== 'external' || now?.kind !== 'external' || old.name !== now.name) return ' changed'
    return old.typeArguments
      .map((type, i) => this.compare(type, now.typeArguments[i] ?? 'never', direction))
      .find(Boolean)
  }

  #objects(before: ObjectShape, after: ObjectShape, direction: Direction): string | undefined {
    // Users obtain objects with methods, such as an agent, from the library, even where they pass them back in.
    const own = direction === 'input' && this.#hasMethods(before) ? 'either' : direction
    for (const [name, old] of Object.entries(before.properties)) {
      if (!Object.hasOwn(after.properties, name)) {
        // A parameter may require less of such an object than it did.
        if (own !== direction && !old.optional) continue
        return `.${name} was removed`
      }
      const problem = this.compare(old.type, after.properties[name]!.type, own)
      if (problem !== undefined) return `.${name}${problem}`
    }
    for (const [name, { optional }] of Object.entries(after.properties)) {
      if (own === 'input' && !optional && before.properties[name]?.optional !== false) return `.${name} is now required`
    }
    const compareCalls = (old: Call, now: Call) => this.#calls(old, now, direction === 'input')
    return (
      matchEach(before.calls, after.calls, compareCalls) ??
      matchEach(before.constructors, after.constructors, compareCalls)
    )
  }

  #hasMethods({ properties }: ObjectShape): boolean {
    return Object.values(properties).some(({ type }) => {
      const shape = typeof type === 'number' ? this.#before[type] : undefined
      return shape?.kind === 'object' && shape.calls.length > 0
    })
  }

  #calls(before: Call, after: Call, isCallback: boolean): string | undefined {
    if (after.parameters.length < before.parameters.length) return '() lost a parameter'
    for (const [i, now] of after.parameters.entries()) {
      const old = before.parameters[i]
      if (!isCallback && !now.optional && old?.optional !== false) return `(parameter ${i + 1}) is now required`
      const problem = old && this.compare(old.type, now.type, isCallback ? 'output' : 'input')
      if (problem !== undefined) return `(parameter ${i + 1})${problem}`
    }
    const problem = this.compare(before.returns, after.returns, isCallback ? 'input' : 'output')
    return problem && `()${problem}`
  }
}

function membersOf(ref: TypeRef, shapes: readonly Shape[]): TypeRef[] {
  const shape = typeof ref === 'number' ? shapes[ref] : undefined
  return shape?.kind === 'union' ? shape.members : [ref]
}

/** Every old alternative must match a new one. The rarest problem is reported, as it is likely the nearest miss. */
function matchEach<T>(before: T[], after: T[], compare: (old: T, now: T) => string | undefined): string | undefined {
  for (const old of before) {
    const problems = after.map((now) => compare(old, now))
    if (problems.includes(undefined)) continue
    const unique = problems.findLast((problem) => problems.indexOf(problem) === problems.lastIndexOf(problem))
    return unique ?? problems[0] ?? ' is no longer callable'
  }
  return undefined
}
