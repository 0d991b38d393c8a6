"use client";
import { useEffect } from "react";

export function Ready() {
  useEffect(() => void (document.title = "ready"));
}
