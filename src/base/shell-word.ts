/** Quotes a value for a POSIX shell, so that a suggested command can be pasted as it is. */
export function shellWord(value: string): string {
  return /^[\w@%+=:,./-]+$/.test(value) ? value : `'${value.replaceAll("'", "'\\''")}'`
}
