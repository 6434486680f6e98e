/** Stores a submitter's zone and role in one text field. */

export interface Origin {
  readonly zone?: string | undefined
  readonly role?: string | undefined
}

const SEPARATOR = '\0'

/** A node declares its own zone, so the zone must not be able to supply a role. */
export function joinOrigin({ zone = '', role }: Origin): string {
  return zone.replaceAll(SEPARATOR, '') + (role === undefined ? '' : SEPARATOR + role)
}

/** Absent parts are left out. */
export function splitOrigin(text: string): Origin {
  const [zone, role] = text.split(SEPARATOR)
  return { ...(zone !== '' && { zone }), ...(role !== undefined && { role }) }
}
