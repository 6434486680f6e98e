import { useLayoutEffect, useState } from 'preact/hooks'

const KEY = 'theme'

export function ThemeSelect() {
  const [theme, setTheme] = useState(() => localStorage.getItem(KEY) ?? 'system')
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme
    localStorage.setItem(KEY, theme)
  }, [theme])
  return (
    <select aria-label="Theme" value={theme} onChange={({ currentTarget }) => setTheme(currentTarget.value)}>
      <option value="system">System theme</option>
      <option value="light">Light theme</option>
      <option value="dark">Dark theme</option>
    </select>
  )
}
