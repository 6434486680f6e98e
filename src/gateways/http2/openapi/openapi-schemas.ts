/** Turns the JSON Schemas of contracts into the schemas of an OpenAPI document. */

import { BARE_OBJECT, OPTIONAL } from '../../../contracts/json-schema/tagged-forms.ts'
import {
  allSchemas,
  keysOf,
  mapSchemas,
  targetOf,
  toDraft2020,
  withoutId
} from '../../../contracts/json-schema/traverse.ts'
import type { JsonSchema } from '../../../contracts/types.ts'
import { ref } from './openapi-parts.ts'

/** Keywords that only make sense in a document of their own. */
const DOCUMENT_KEYWORDS = new Set(['$defs', 'definitions', '$id', '$anchor', OPTIONAL, BARE_OBJECT])
/** The names that zod and valibot make up for a recursive schema. */
const ANONYMOUS = /^(?:__schema)?\d*$/

/**
 * The `components.schemas` of one document. Client generators follow only references to whole components, so the target
 * of each reference becomes one. Equal schemas of one name share a component, and different ones are numbered.
 */
export class SchemaComponents {
  readonly schemas: Map<string, object>
  /** Component names by their preferred name and content. */
  readonly #known = new Map<string, string>()
  /** In lower case. */
  readonly #taken: Set<string>

  constructor(builtIn: Readonly<Record<string, object>>) {
    this.schemas = new Map(Object.entries(builtIn))
    this.#taken = new Set(Object.keys(builtIn).map((name) => name.toLowerCase()))
  }

  /** Returns the schema to use in an operation. `label` names the components that have no name of their own. */
  add(given: JsonSchema, label: string): object {
    const root = toDraft2020(withoutId(given))
    const embed = (schema: JsonSchema): JsonSchema =>
      mapSchemas(bodyOf(schema), ({ $ref, ...rest }) => {
        const target = targetOf($ref, root)
        // A reference that leads nowhere would make the whole document invalid.
        return target === undefined ? rest : { ...rest, ...ref(componentOf(target, $ref as string)) }
      })
    const componentOf = (target: JsonSchema, reference: string): string => {
      const own = keysOf(reference).at(-1) ?? ''
      const preferred = (ANONYMOUS.test(own) ? label : own).replace(/[^\w.-]/g, '_')
      const key = JSON.stringify([preferred, ...reachableFrom(target, root)])
      const known = this.#known.get(key)
      if (known !== undefined) return known
      const name = this.#reserve(preferred)
      this.#known.set(key, name)
      this.schemas.set(name, embed(target))
      return name
    }
    const isRecursive = allSchemas(root).some(({ $ref }) => $ref === '#')
    return isRecursive ? ref(componentOf(root, '#')) : embed(root)
  }

  /** Generators write one file per component, so names must differ in more than case. */
  #reserve(preferred: string): string {
    let name = preferred
    for (let n = 2; this.#taken.has(name.toLowerCase()); n++) name = `${preferred}${n}`
    this.#taken.add(name.toLowerCase())
    return name
  }
}

function bodyOf(schema: JsonSchema): JsonSchema {
  return mapSchemas(schema, (each) =>
    Object.fromEntries(Object.entries(each).filter(([keyword]) => !DOCUMENT_KEYWORDS.has(keyword)))
  )
}

/** A schema and the targets of all references that it depends on. Two schemas are equal only if all these are. */
function reachableFrom(schema: JsonSchema, root: JsonSchema): Map<unknown, JsonSchema> {
  const found = new Map<unknown, JsonSchema>([[undefined, bodyOf(schema)]])
  for (const body of found.values()) {
    for (const { $ref } of allSchemas(body)) if (!found.has($ref)) found.set($ref, bodyOf(targetOf($ref, root) ?? {}))
  }
  return found
}
