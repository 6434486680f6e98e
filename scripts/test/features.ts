export const FEATURES: Readonly<Record<string, readonly string[]>> = {}
