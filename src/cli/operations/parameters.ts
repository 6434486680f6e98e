import * as v from 'valibot'
import { MeshError } from '../../../protocols/errors.ts'

/** Validates the parameters of a control operation. Throws `ERR_CONFIG` naming the invalid key. */
export function parseParameters<Schema extends v.GenericSchema>(
  schema: Schema,
  params: unknown
): v.InferOutput<Schema> {
  const result = v.safeParse(schema, params)
  if (result.success) return result.output
  const [{ message }] = result.issues
  const key = v.getDotPath(result.issues[0]) ?? ''
  throw new MeshError('ERR_CONFIG', `Invalid parameter ${key}: ${message}`, { details: { key } })
}
