import { MeshError } from '../../../protocols/errors.ts'

/** The error for a security guard whose hook is missing from the installed version of a package. */
export function guardError(guard: string, dependency: string): MeshError {
  const message =
    `Cannot enforce ${guard} with the installed version of ${dependency}. ` +
    'Install the exact version that phoenix-mesh depends on, and remove any override of it.'
  return new MeshError('ERR_UNSUPPORTED', message, { details: { dependency } })
}
