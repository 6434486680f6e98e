/** Constructors of `ERR_CONFIG` errors. Each names the option in `details.key`. */

import { MeshError } from '../../../protocols/errors.ts'

/** "`key` must be `expected`". */
export function invalidOption(key: string, expected: string): MeshError {
  return new MeshError('ERR_CONFIG', `${key} must be ${expected}`, { details: { key } })
}

/** "`key`: `problem`". */
export function optionError(key: string, problem: string): MeshError {
  return new MeshError('ERR_CONFIG', `${key}: ${problem}`, { details: { key } })
}

/** "`call` has no option "`key`"". */
export function unknownOption(call: string, key: string): MeshError {
  return new MeshError('ERR_CONFIG', `${call} has no option "${key}".`, { details: { key } })
}
