/** The supported Node.js versions. Old versions must be able to load this file, so it imports nothing. */

/** Returns why `version` is unsupported, or undefined. Zstandard arrived in 22.15 and 23.8. */
export function versionProblem(version: string = process.versions.node): string | undefined {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  if (major >= 24 || (major === 22 && minor >= 15)) return undefined
  return `phoenix-mesh needs Node.js 22 (22.15 or later) or Node.js 24 or later, but this is ${version}.`
}
