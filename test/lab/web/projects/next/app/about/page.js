export const revalidate = 2;
export default function P() {
  return <h1>{"about T" + Date.now()}</h1>;
}
