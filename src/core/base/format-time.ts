// Formats a time for messages that the core writes. Pure.

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const MONTH_DAYS = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] as const;

/** Formats a time from 1970 on, such as "2027-01-04 14:02 UTC". */
export function formatUtcMinute(atMs: number): string {
  let [year, month, day] = [1970, 0, Math.floor(atMs / DAY_MS)];
  const length = (): number => {
    const isLeapYear = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
    return (MONTH_DAYS[month] ?? 0) + Number(month === 1 && isLeapYear);
  };
  while (day >= length()) {
    day -= length();
    [year, month] = month === 11 ? [year + 1, 0] : [year, month + 1];
  }
  const minutes = Math.floor((atMs % DAY_MS) / MINUTE_MS);
  const pad = (value: number): string => `${value}`.padStart(2, "0");
  return `${year}-${pad(month + 1)}-${pad(day + 1)} ${pad(Math.floor(minutes / 60))}:${pad(minutes % 60)} UTC`;
}
